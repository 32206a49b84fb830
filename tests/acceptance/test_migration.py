"""Services keep their addresses when they move from another load balancer, with the commands of the manual."""

import contextlib
import json
import shlex
import time
from collections.abc import Callable
from itertools import groupby
from pathlib import Path

import pytest

from bench.cluster_contenders import CONTENDERS
from lab.clusters.real_cluster import READY_S, VIP, RealCluster
from lab.documentation import code_blocks
from lab.kube.groups import GROUP
from lab.kube.services import SERVICE, addresses_of, assignment, carp_pool
from lab.traffic.prober import Prober

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(420),
    pytest.mark.timing,
]

PAGE = "docs/how-to/migrate-services.md"
MOVES = {"MetalLB": code_blocks(PAGE, "Replace MetalLB"), "kube-vip": code_blocks(PAGE, "Replace kube-vip")}
PROBE_EVERY_MS = 10.0
SILENT_MS = 200.0
"""A shorter gap is put down to the machine, as in the measurements beside other load balancers."""
REST_S = 5.0
"""In which a program that was forgotten would speak up."""


@pytest.mark.parametrize("former", MOVES)
def test_services_keep_their_address_and_two_programs_never_answer_for_it(
    former: str, tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    contender = CONTENDERS[former]
    (commands,) = MOVES[former]
    pool = tmp_path / "pool.yaml"
    pool.write_text(json.dumps(carp_pool("lan", VIP)))
    with contextlib.closing(RealCluster(images=contender.images())) as cluster:
        contender.prepare(cluster)
        cluster.apply(contender.service())
        cluster.install()
        with Prober(cluster.client, VIP, every_ms=PROBE_EVERY_MS, how=["--question"]) as arp_probes:
            arp_probes.wait_answering()
            assert not cluster.api.list(GROUP), "without a pool it leaves Services alone"
            for line in commands.splitlines():
                program, *words = shlex.split(line.replace("pool.yaml", str(pool)))
                cluster.plane.run(program, *words, timeout_s=READY_S)
            arp_probes.wait_answering()
            time.sleep(REST_S)
            seen = arp_probes.stop()
        body = cluster.api.get(SERVICE, "web", "default")
        assert addresses_of(body) == [VIP]
        assert assignment(body)["status"] == "True"
        assert len(cluster.holders(VIP)) == 1
    answering = [mac for mac, _ in groupby(one["mac"] for one in seen.claims if one["kind"] == "answer")]
    assert len(answering) == 2, "kubecarp answers after the other program, never beside it"
    silences_ms = [one.duration_ms for one in seen.outages if one.duration_ms > SILENT_MS]
    assert len(silences_ms) == 1, "the address is silent once, between the last two commands"
    record_property("silent_ms", silences_ms[0])
