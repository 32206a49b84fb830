"""Scripts that build the release files, the generated pages and the programs that tests need.

The Makefile runs them. They are not installed, and no program of kubecarp imports them.
"""
