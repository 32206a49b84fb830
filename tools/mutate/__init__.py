"""Tests the tests: breaks the code in random places, and lists the breaks that no test notices.

A *break* is one small change of one function, such as ``<`` for ``<=``. A *survivor* is a break
with which the tests still pass. ``breaks.py`` gets the breaks from mutmut, ``trials.py`` runs the
tests, and ``__main__.py`` is the command behind ``make mutate``.

We do not use ``mutmut run``. It cannot take a random sample, skips properties, and runs every test
that calls the broken function, which takes minutes for each survivor in the election.
"""
