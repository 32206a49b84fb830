"""The operator with a ServiceAccount: what a waiting replica and a leader load, and a broken image."""

from pathlib import Path

import pytest

from lab.hosts.namespace import wait_until
from lab.kube.operator_process import NAMESPACE, SOURCES, Operator, in_pod

pytestmark = pytest.mark.needs("netns", "kubernetes")


def has_kopf(operator):
    """Return whether kopf is loaded, which is known by the compiled parts of aiohttp."""
    return "/aiohttp/" in Path(f"/proc/{operator.pid}/maps").read_text()


@pytest.fixture
def replicas(control_plane):
    control_plane.add_namespace(NAMESPACE)
    made = [Operator(control_plane, None, control_plane.directory, port=port) for port in (9301, 9302)]
    yield made
    for one in made:
        if one.running:
            one.kill()
        one.log_path.unlink(missing_ok=True)


def test_a_replica_loads_kopf_only_when_it_leads(control_plane, replicas):
    program = in_pod(control_plane)
    leader, standby = replicas
    leader.start(program=program)
    standby.start(program=program, wait=False)
    wait_until(lambda: "standby" in standby.log(), 60, "the second replica waits")
    assert (standby.get("/readyz"), standby.figures()["carp_operator_leader"]) == ("ok\n", 0)
    assert (has_kopf(leader), has_kopf(standby)) == (True, False)
    assert leader.stop() == 0
    standby.wait_acting()
    assert has_kopf(standby)
    assert standby.stop() == 0


def test_a_replica_that_could_not_lead_ends_at_its_start(control_plane, replicas, tmp_path):
    program = in_pod(control_plane)
    leader, broken = replicas
    leader.start(program=program)
    (tmp_path / "kopf.py").write_text("raise ImportError('kopf is damaged')")
    broken.start(program=program, wait=False, environment={"PYTHONPATH": f"{tmp_path}:{SOURCES}"})
    assert broken.wait_end(60) == 1
    assert "kopf is damaged" in broken.log()
    assert leader.stop() == 0
