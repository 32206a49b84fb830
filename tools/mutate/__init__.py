"""Tests the tests: breaks the code in random places, and lists the breaks that no test notices.

A *break* is one small change of a function or table, such as ``<`` for ``<=``. A *survivor* is a
break with which the tests still pass. ``scope.py`` lists the code and its tests, ``operators.py``
the kinds of changes, and ``breaks.py`` applies them. ``changed_lines.py`` narrows them to new code.
``profiles.py`` finds the tests that reach a break, ``choice.py`` selects among them, and
``trials.py`` runs them. ``__main__.py`` is the command behind ``make mutate``.

We do not use ``mutmut run``. It cannot take a random sample, skips properties, and runs every test
that calls the broken function, which takes minutes for each survivor in the election.
"""
