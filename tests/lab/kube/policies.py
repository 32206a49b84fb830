"""An admission policy that refuses one kind of write, and what `kubectl carp status` says meanwhile."""

import contextlib
import json

from lab.hosts.namespace import wait_until
from lab.kube.kube_client import ApiError
from lab.kube.plugin import plugin

_ADMISSION = "admissionregistration.k8s.io/v1"
REASON = "ask the platform team"
TOLD_S = 60


@contextlib.contextmanager
def refusing(api, group, resource, allowed="false"):
    """Refuse each write of the resource for which the CEL expression ``allowed`` is false."""
    name = f"refuse-{resource.replace('/', '-')}"
    rule = {"apiVersions": ["*"], "operations": ["CREATE", "UPDATE"]}
    rules = [
        rule | {"apiGroups": [group], "resources": [resource]},
        rule | {"apiGroups": [""], "resources": ["configmaps"], "resourceNames": [name]},
    ]
    validation = {"expression": f"request.name != '{name}' && ({allowed})", "message": REASON}
    specs = {
        "ValidatingAdmissionPolicy": {"matchConstraints": {"resourceRules": rules}, "validations": [validation]},
        "ValidatingAdmissionPolicyBinding": {"policyName": name, "validationActions": ["Deny"]},
    }
    for kind, spec in specs.items():
        api.create({"apiVersion": _ADMISSION, "kind": kind, "metadata": {"name": name}, "spec": spec})
    try:
        wait_until(lambda: _is_active(api, name), TOLD_S, "the policy is active", 0.2)
        yield
    finally:
        for kind in specs:
            api.delete(f"{_ADMISSION}/{kind}", name)


def _is_active(api, name):
    canary = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "default"}}
    try:
        api.create(canary, dryRun="All")
    except ApiError as error:
        return REASON in str(error)
    return False


def read_status(plane):
    """The JSON document of `kubectl carp status`."""
    return json.loads(plane.namespace.run(*plugin(plane._local_admin, "status", "-o", "json")))


def wait_told(plane, target, *, fails=True):
    """Wait until the status names the object and the policy's reason."""

    def is_told():
        status = read_status(plane)
        messages = [finding["sentence"] for finding in status.get("apiServer", {}).get("findings", ())]
        return any(target in text and REASON in text for text in messages) and not (fails and status["healthy"])

    wait_until(is_told, TOLD_S, f"the status names the {target}", 1)


def wait_well(plane, timeout_s=TOLD_S):
    def is_well():
        status = read_status(plane)
        return status["healthy"] and "apiServer" not in status

    wait_until(is_well, timeout_s, "all is well again", 1)
