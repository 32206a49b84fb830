"""A lab that replaces one of its hosts leaves other labs alone."""

import pytest

from lab.hosts.namespace import Namespace
from lab.hosts.network import Lab

pytestmark = pytest.mark.needs("netns")


def test_a_replaced_host_is_not_killed_again_when_another_lab_has_its_inode(lab):
    with Lab() as other:
        host = other.host("a")
        former = host.namespace
        other.replace(host, Namespace)
        former._inode = lab.client.namespace._inode  # The kernel does this only by chance.
    assert lab.client.namespace.run("hostname").strip() == "client"
