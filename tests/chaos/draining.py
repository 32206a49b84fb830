"""The setting for connection draining, which a release before 0.10.0 would refuse."""


def draining_settings(sources):
    """Return what a group that drains gets from the programs in this folder. An earlier release runs without it."""
    return {"drain_for": "1h"} if (sources / "carp_sidecar/clients/draining").is_dir() else {}
