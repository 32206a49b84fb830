"""The address of the API in a kubeadm cluster, set up and operated by the commands of the manual, and its faults.

The acceptance test and the benchmark use the same faults.
"""

import contextlib
import http.client
import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise

from lab.clusters import kube_vip
from lab.clusters.image import program_image
from lab.clusters.kubeadm import API_ADDRESS, adapt_to_lab
from lab.clusters.node import CTR, IMPORT_S
from lab.clusters.real_cluster import READY_S
from lab.clusters.stacked_cluster import API_PORT, BOOT_S, StackedCluster, retry
from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until
from lab.traffic.connections import Repeating, new_socket
from tools.programs import build_from_source

TUTORIAL = "docs/tutorials/control-plane.md"
OPERATING = "docs/how-to/control-plane.md"
AS_GROUP = "docs/how-to/api-address.md"
NEW_CLUSTER = "Start a new cluster with kubeadm"
PER_S = 10
PATIENCE_S = 2.0
_MANIFEST = "/etc/kubernetes/manifests/kube-apiserver.yaml"
_ASIDE = "/etc/kubernetes/kube-apiserver.yaml"


class StaticPodCluster(StackedCluster):
    """The cluster of the tutorial. The chart is not installed."""

    group = "static/control-plane"

    def reset_script(self):
        leave, join = code_blocks(OPERATING, "Reset or replace a node")
        write_pod = code_blocks(TUTORIAL, "2. Start the cluster")[0]
        return leave, join + write_pod


class CarpGroupCluster(StackedCluster):
    """A cluster without static pods of kubecarp, in which a CarpGroup has the address of the API."""

    group = "api"

    def _run_kubeadm(self):
        self._prepare()
        init, join = code_blocks(AS_GROUP, NEW_CLUSTER)
        self.plane.paste(self.adapt([init, self.install_script(), join]))

    def _prepare(self):
        """Write the manifest of the page, and import the image."""
        manifest = adapt_to_lab(code_blocks(AS_GROUP, "Write the manifest"))
        self.plane.admin.with_name("api-address.yaml").write_text(manifest)
        self._import(self.release.image)

    def _import(self, archive):
        for node in self.nodes.values():
            node.run(*CTR, "images", "import", str(archive), timeout_s=IMPORT_S)

    def adapt(self, blocks):
        """Like ``adapt_to_lab``, and with the packaged chart instead of a clone."""
        return adapt_to_lab(blocks).replace(" charts/kubecarp ", f" {self.release.chart} ")

    def install_script(self):
        return self.adapt(code_blocks(AS_GROUP, "Install the chart"))

    def reset_script(self):
        return code_blocks(OPERATING, "Reset or replace a node")


class KubeVipCluster(CarpGroupCluster):
    """A cluster in which kube-vip has the address of the API. The chart is not installed."""

    def _run_kubeadm(self):
        self._prepare()
        self._kube_vip = build_from_source("kube-vip")
        self._kube_vip_image, archive = program_image("kube-vip", self._kube_vip)
        self._import(archive)
        init, rest = code_blocks(AS_GROUP, NEW_CLUSTER)
        join = [line for line in rest.splitlines(keepends=True) if "join" in line]
        self.plane.paste(adapt_to_lab([init, *join]))
        self.start_kube_vip()
        self["cp-1"].run("ip", "address", "del", f"{API_ADDRESS}/32", "dev", "lo")
        master(self)

    def start_kube_vip(self):
        kube_vip.start_static_pods(self.nodes.values(), self._kube_vip, self._kube_vip_image)


class ApiCalls(Repeating):
    """Reads a Namespace through the address, PER_S times a second and each time on a new connection."""

    _every_s = 1 / PER_S

    def __init__(self, cluster):
        self._cluster = cluster
        self._pool = ThreadPoolExecutor(round(2 * PATIENCE_S * PER_S))
        self._answered = []
        """When each successful call ended."""

    def _step(self):
        self._pool.submit(self._call)

    def _close(self):
        self._pool.shutdown()

    def _call(self):
        with (
            contextlib.suppress(OSError, http.client.HTTPException),
            new_socket(self._cluster.client.namespace, API_ADDRESS, PATIENCE_S) as plain,
        ):
            plain.connect((API_ADDRESS, API_PORT))
            with self._cluster.tls.wrap_socket(plain, server_hostname=API_ADDRESS) as secure:
                secure.sendall(b"GET /api/v1/namespaces/default HTTP/1.0\r\nHost: api\r\n\r\n")
                with http.client.HTTPResponse(secure) as response:
                    response.begin()
                    if response.status == http.client.OK:
                        self._answered.append(time.monotonic())

    def wait_answered(self, timeout_s=BOOT_S):
        """Wait until the calls of the last three seconds have succeeded, or nearly all of them."""

        def is_steady():
            since = time.monotonic() - 3
            return sum(moment > since for moment in self._answered) >= 2.5 * PER_S

        time.sleep(3)
        wait_until(is_steady, timeout_s, "the API answers at its address", 0.2)

    def outage_s(self, since):
        """The longest time after ``since`` in which no call got its answer."""
        moments = sorted(moment for moment in self._answered if moment > since)
        return round(max(after - before for before, after in pairwise([since, *moments])), 1)


def master(cluster):
    """The one node whose kernel has the address."""
    wait_until(lambda: len(cluster.holders(API_ADDRESS)) == 1, READY_S, "one node has the address", 0.2)
    return cluster.holders(API_ADDRESS)[0]


def read_status(cluster):
    """The exit code of `kubectl carp status --check`, and the document of the address. None if it gives none."""
    *lines, code = cluster.plane.paste("kubectl carp status --check -o json && echo 0 || echo $?").splitlines()
    with contextlib.suppress(ValueError):
        document = json.loads("\n".join(lines))
        groups = [*document["groups"], *document.get("controlPlane", {}).get("groups", ())]
        return next(((int(code), group) for group in groups if group["name"] == cluster.group), None)
    return None


def wait_status(cluster, *, is_healthy):
    """Wait until the status names the real master, reports no outage, and passes `--check` only if ``is_healthy``."""
    seen = []

    def agrees():
        seen.append(read_status(cluster))
        if seen[-1] is None:
            return False
        code, group = seen[-1]
        names_master = [group.get("master", {}).get("node")] == cluster.holders(API_ADDRESS)
        is_served = all(finding["level"] != "Down" for finding in group["findings"])
        is_complete = group["readyCount"] == len(cluster.nodes)
        as_expected = (code == 0 and is_complete) if is_healthy else (code == 1 and not group["healthy"])
        return names_master and is_served and as_expected and "successor" in group

    try:
        wait_until(agrees, BOOT_S, "the status says what the client sees", 2)
    except Exception as error:
        error.add_note(f"{seen[-1:]}\n{cluster.plane.paste('kubectl carp status 2>&1', check=False)}")
        raise
    return seen[-1][1]


@contextlib.contextmanager
def stopped_api_server(cluster, calls):
    """Let the kubelet stop the master's API server. Gives the outage, and starts the server again at the end."""
    name = master(cluster)
    began = time.monotonic()
    cluster[name].run("mv", _MANIFEST, _ASIDE)
    try:
        wait_until(lambda: name not in cluster.holders(API_ADDRESS), READY_S, "the address has left", 0.2)
        calls.wait_answered()
        yield calls.outage_s(began)
    finally:
        cluster[name].run("mv", _ASIDE, _MANIFEST)
    cluster.repair()


@contextlib.contextmanager
def dead_master(cluster, calls):
    """Cut the power of the master. Gives the outage, and boots the node at the end."""
    died = cluster.power_off(master(cluster))
    calls.wait_answered()
    yield calls.outage_s(died)
    cluster.repair()


def dead_master_in_etcd(cluster, calls, *, is_leader):
    """Like ``dead_master``, but first moves the leader of etcd to the master, or away from it."""
    name = master(cluster)
    leader = name if is_leader else next(other for other in cluster.nodes if other != name)
    retry(lambda: cluster.move_etcd(leader), BOOT_S)
    wait_until(lambda: cluster.etcd_leader() == leader, READY_S, f"{leader} leads etcd", 0.2)
    calls.wait_answered()
    return dead_master(cluster, calls)


def power_cut(cluster):
    """Cut the power of all nodes, and boot them. Returns the moment of the boot."""
    cluster.power_off(*cluster.nodes)
    booted = time.monotonic()
    for node in cluster.nodes.values():
        node.power_on()
    return booted


def reset_and_join(cluster, name):
    """Take a node out with `kubeadm reset`, and let it join again."""
    names = {"cp-1": name, "cp-2": next(other for other in cluster.nodes if other != name)}
    for script in cluster.reset_script():
        cluster.api.close()
        cluster.plane.paste(adapt_to_lab([re.sub("cp-[12]", lambda match: names[match[0]], script)]))
    retry(cluster.repair, BOOT_S)
