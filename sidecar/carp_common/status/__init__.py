"""The status of the sidecar, which does without msgspec.

``sidecar.py`` declares it. ``notes.py`` finds the faults in it, for both ``carp-sidecar`` and
``kubectl carp``.
"""
