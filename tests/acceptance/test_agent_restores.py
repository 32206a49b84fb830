"""The agent's view of Services after etcd has been restored to an older revision."""

import contextlib

import pytest

from carp_agent.kube import resource_cache
from carp_agent.kube.kubeapi import ApiConnection, ApiHealth, Server
from carp_agent.kube.resource_cache import ResourceCache
from lab.hosts.namespace import become_root
from lab.kube.control_plane import LOCAL_SERVER, ControlPlane

pytestmark = pytest.mark.needs("netns", "kubernetes")


def service(name):
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"ports": [{"port": 80}]},
    }


def test_the_view_follows_a_restore_of_etcd_whether_the_agent_has_noticed_the_outage_or_not(monkeypatch):
    """An agent whose connection is silent during the whole restore finds a working API server afterwards."""
    become_root()
    monkeypatch.setattr(resource_cache, "WATCH_S", 2)
    with contextlib.closing(ControlPlane()) as plane, contextlib.ExitStack() as stack:
        plane.kubectl("create", "serviceaccount", "agent", "--namespace=default")
        plane.kubectl(
            "create", "clusterrolebinding", "agent", "--clusterrole=cluster-admin", "--serviceaccount=default:agent"
        )
        folder = plane.credentials(plane.directory / "agent", "agent", "default")
        server = Server(LOCAL_SERVER, token_file=str(folder / "token"), ca_file=str(folder / "ca.crt"))
        views = {}
        for name in ("noticed", "unaware"):
            connection = stack.enter_context(contextlib.closing(ApiConnection(server, ApiHealth(None), "test/1")))
            views[name] = ResourceCache(connection, "/api/v1/services", "", lambda _: True, lambda: None)
        plane.api.create(service("restored"))
        plane.save_etcd()
        plane.kubectl("delete", "service", "restored", "--namespace=default")
        for number in range(100):
            plane.api.create(
                {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"c{number}", "namespace": "default"}}
            )
        plane.api.create(service("later"))
        for view in views.values():
            plane.namespace.call(view.once)
            assert "default/later" in view.summaries()

        plane.stop_api()
        plane.namespace.call(views["noticed"].once)
        plane.namespace.call(views["noticed"].once)
        plane.start_api()
        plane.restore_etcd()
        for view in list(views.values()) * 4:
            plane.namespace.call(view.once)
        names = {name: sorted(view.summaries().keys() - {"default/kubernetes"}) for name, view in views.items()}
        assert names == {"noticed": ["default/restored"], "unaware": ["default/restored"]}
