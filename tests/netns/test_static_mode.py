"""What ``kubectl carp render`` writes runs. test_kubeadm_example.py runs it beside the sidecars of agent pods."""

import io
import sys
from contextlib import redirect_stderr, redirect_stdout

import pytest
import yaml

from carp_operator.cli.main import main
from lab.hosts.network import Host, Lab
from lab.hosts.sidecar import STEADY, Sidecar, wait_single_master

pytestmark = [pytest.mark.needs("netns"), pytest.mark.slow]

STATIC_VIP = "10.77.0.110"


def rendered(lab: Lab, host: Host, **spec: object) -> Sidecar:
    """The static sidecar of a host, not started."""
    sidecar = Sidecar(lab, host, [], name=f"static-{host.name}")
    metadata = {"name": "control-plane"}
    spec = {"addresses": [STATIC_VIP], "vhid": 250, "advertisementInterval": STEADY["advertisement_interval"]} | spec
    manifest = lab.directory / "carpgroup.yaml"
    manifest.write_text(
        yaml.safe_dump({"apiVersion": "kubecarp.io/v1alpha1", "kind": "CarpGroup", "metadata": metadata, "spec": spec})
    )
    nodes = [word for one in lab.members() for word in ("--node", f"{one.name}={one.address(4)}/24")]
    files = ["--state-dir", str(sidecar.state_dir), "--key-file", str(sidecar.key_file)]
    out = io.StringIO()
    with redirect_stdout(out), redirect_stderr(io.StringIO()):
        assert main(["render", "-f", str(manifest), *nodes, *files, "--for", host.name]) == 0
    sidecar.config_path.write_text(f'control_socket = "{sidecar.socket_path}"\n{out.getvalue()}')
    return sidecar


def test_the_address_goes_to_a_node_whose_api_server_lives(lab: Lab) -> None:
    check = {"name": "api", "tcpSocket": {"port": 6443}, "period": "1s", "failureThreshold": 1}
    static = [rendered(lab, host, healthChecks=[check]) for host in (lab["a"], lab["b"])]
    for sidecar in static:
        sidecar.start()
    first = wait_single_master(static)
    alive = next(one for one in static if one is not first)
    server = [
        sys.executable,
        "-c",
        "import socket, time; one = socket.create_server(('127.0.0.1', 6443)); time.sleep(60)",
    ]
    alive.host.namespace.start(server, lab.directory / "server.log")
    alive.wait_state("MASTER")
