"""Keeps the imports of earlier releases working. ``old_imports`` is the table, and ``finder`` shows it to Python.

Each package of kubecarp imports this one first. No other code uses an old name.
"""

import sys

from carp_compat.finder import OldImportFinder

sys.meta_path.insert(0, OldImportFinder())
