"""The CarpGroup "web" with the fields of the first release, and the same group with today's fields."""

from lab.fakes.manifests import carp_group
from lab.kube.groups import GROUP, NODES, entries
from lab.kube.kube_client import Json, KubeClient

_CHECK = {"name": "port", "tcpSocket": {"port": 80}}
FIRST_GROUP = carp_group(
    "web",
    "10.77.0.100/24",
    virtualMAC=False,
    suspicion=False,
    healthChecks=[_CHECK | {"periodSeconds": 2, "timeoutSeconds": 3, "initialDelaySeconds": 4}],
)
CURRENT_GROUP = carp_group(
    "web",
    "10.77.0.100",
    macAddress="Interface",
    detection="DeadTime",
    healthChecks=[_CHECK | {"period": "2s", "timeout": "3s", "initialDelay": "4s"}],
)


def assert_settings_kept(api: KubeClient, manifest: Json = FIRST_GROUP) -> None:
    """The API server still stores every field of the manifest, and all nodes get its settings under today's names."""
    stored = api.get(GROUP, "web")["spec"]
    assert _without_additions(stored, manifest["spec"]) == manifest["spec"], stored
    wanted = CURRENT_GROUP["spec"]
    programmed = {node: _without_additions(entry, wanted) for node, entry in entries(api, "web").items()}
    assert programmed == dict.fromkeys(NODES, wanted), programmed


def _without_additions(actual: object, wanted: object) -> object:
    """Leave out the fields that ``wanted`` lacks, such as defaults."""
    if isinstance(actual, dict) and isinstance(wanted, dict):
        return {key: _without_additions(actual.get(key), value) for key, value in wanted.items()}
    if isinstance(actual, list) and isinstance(wanted, list) and len(actual) == len(wanted):
        return list(map(_without_additions, actual, wanted))
    return actual
