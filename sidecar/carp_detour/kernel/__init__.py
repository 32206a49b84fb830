"""What the parts of the detour share in the kernel: leases, and facts about this node.

Read ``leases.py`` first. The rules of each feature are in the package of that feature.
"""
