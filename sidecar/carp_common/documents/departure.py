"""The file in which the node agent tells the other containers of its pod why the pod stops.

The other containers need to know whether another pod will replace this one on the node, as in an
upgrade, or whether kubecarp is being removed from the node. The file contains one of the constants
below.
"""

DEPARTURE_FILE = "departure"
"""The name of the file, in a directory that the containers share."""
REPLACED = b"replaced\n"
"""The pod is terminating, and another pod will take its place."""
REMOVED = b"removed\n"
"""The pod is terminating, and no other pod will take its place."""
RUNNING = b"running\n"
"""The pod is not terminating. The agent updates the file when that changes."""
