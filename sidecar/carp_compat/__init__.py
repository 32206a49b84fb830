"""Keeps the import paths of earlier kubecarp releases working.

``old_imports`` is the table of moved modules and names, and ``finder`` is the import hook that
applies it. Importing this package installs the hook, so the other packages import it first. The
code of kubecarp itself uses only current names.
"""

import sys

from carp_compat.finder import OldImportFinder

sys.meta_path.insert(0, OldImportFinder())
