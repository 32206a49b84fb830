"""The commands of ``kubectl carp`` that show the state of groups. Start at ``status.py``."""
