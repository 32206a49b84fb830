"""The ``kubernetes`` package loads its libraries for OpenID Connect only when a kubeconfig is read."""

import json
import subprocess
import sys

from lab.kube.operator_process import SOURCES

SCRIPT = """
import sys
from carp_operator.kube.unused_imports import import_kubernetes

import_kubernetes()
import carp_operator.term
assert not {"requests", "oauthlib", "websocket"} & sys.modules.keys()

from carp_operator.kube.api import Api
from kubernetes.config import kube_config

Api(sys.argv[1])
assert kube_config.OAuth2Session(client_id="kubecarp").client_id == "kubecarp"
assert issubclass(kube_config.oauthlib.oauth2.rfc6749.errors.InvalidClientIdError, Exception)
"""


def test_the_libraries_are_left_out_until_a_kubeconfig_may_need_them(tmp_path):
    config = {
        "clusters": [{"name": "it", "cluster": {"server": "https://127.0.0.1:1"}}],
        "contexts": [{"name": "it", "context": {"cluster": "it"}}],
        "current-context": "it",
    }
    (tmp_path / "config").write_text(json.dumps(config))
    command = [sys.executable, "-c", SCRIPT, tmp_path / "config"]
    done = subprocess.run(command, env={"PYTHONPATH": SOURCES}, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stderr) == (0, "")
