"""The tutorials for a Service and a CarpGroup, and the README, pasted on a client of a real cluster.

The lab has no registry. Its nodes already have the image of the Dockerfile, which ``tools.image`` builds, and a
stand-in for ``docker`` prints the name under which step 1 pushes it, so that they can tag it.
"""

import contextlib
import functools
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from lab.clusters.image import KUBECARP
from lab.clusters.node import CTR
from lab.clusters.real_cluster import RealCluster
from lab.clusters.survival import detour
from lab.documentation import ROOT, code_blocks
from lab.hosts.namespace import wait_until
from lab.kube.services import assigned
from lab.traffic.web_server import connect
from tools.programs import find

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "helm4", "containerd", "buildah", "curl"),
    pytest.mark.timeout(900),
]

PAGE = "docs/tutorials/first-service.md"
(BUILD_IMAGE,) = code_blocks(PAGE, "1. Build the image")
(INSTALL_CHART,) = code_blocks(PAGE, "2. Install the chart")
(CREATE_POOL,) = code_blocks(PAGE, "3. Create a pool")
CREATE_SERVICE, REQUEST = code_blocks(PAGE, "4. Expose a Deployment")
SHOW_MASTER, HAND_OVER = code_blocks(PAGE, "Watch the address move")
(CLEAN_UP,) = code_blocks(PAGE, "Clean up")
README_INSTALL = code_blocks("README.md", "Install it in Kubernetes")[0]
README_SERVICE = code_blocks("README.md", "A Service in a cluster")[-1]
README_GROUP, README_OUTPUT = code_blocks("README.md", "An address for the nodes")
(SPREAD,) = code_blocks("docs/how-to/spread.md", "Switch it on")
GROUP_PAGE = "docs/tutorials/first-group.md"
(CREATE_GROUP,) = code_blocks(GROUP_PAGE, "1. Create the group")
(SEE_MASTER,) = code_blocks(GROUP_PAGE, "2. See the master")
(WATCH_ADVERTS,) = code_blocks(GROUP_PAGE, "3. Watch the adverts")
(PING,) = code_blocks(GROUP_PAGE, "4. Stop the master")
(SHARE,) = code_blocks(GROUP_PAGE, "5. Share two addresses between two nodes")
(DELETE_GROUPS,) = code_blocks(GROUP_PAGE, "Clean up")

# The nodes cannot pull nginx, so they run the web server that tests/README.md suggests.
IN_THE_LAB = {
    "192.0.2.200-192.0.2.209": "10.77.0.101-10.77.0.110",
    "192.0.2.1": "10.77.0.5",
    "--image=nginx --replicas=3": f"--image={KUBECARP} --replicas=3 -- python3 -m http.server 80",
}
DOCKER = """
docker() {
    case "$*" in
        "build -t $3 .") test -f Dockerfile; built=$3 ;;
        "push $built") echo "$built" ;;
        *) return 1 ;;
    esac
}
"""
COMMAND_S = 400
CHANGE_S = 60
ESTABLISHED = "01"


def run_on_client(cluster, commands):
    """Runs commands in a shell in the clone, with kubectl, Helm and the plugin."""
    for example, replacement in IN_THE_LAB.items():
        commands = commands.replace(example, replacement)
    folders = [find("kubectl").parent, Path(sys.executable).parent, "/usr/bin", "/bin", "/usr/sbin"]
    environment = [
        f"PATH={':'.join(map(str, folders))}",
        f"KUBECONFIG={cluster.plane.admin}",
        f"HOME={cluster.lab.directory}",
    ]
    script = f'helm() {{ "{find("helm4")}" "$@"; }}\n{DOCKER}\n{commands}'
    return cluster.client.namespace.run(
        "env", "-i", f"--chdir={ROOT}", *environment, "bash", "-ec", script, timeout_s=COMMAND_S
    )


@pytest.fixture(scope="module")
def kubecarp():
    """An empty cluster after steps 1 and 2."""
    with contextlib.closing(RealCluster(packages=False)) as cluster:
        pushed = run_on_client(cluster, BUILD_IMAGE).strip()
        for node in cluster.nodes.values():
            node.run(*CTR, "images", "tag", KUBECARP, pushed)
        assert "STATUS: deployed" in run_on_client(cluster, INSTALL_CHART)
        yield cluster


@pytest.fixture
def paste(kubecarp):
    """A function that runs commands on the client. What they create is deleted after the test."""
    run = functools.partial(run_on_client, kubecarp)
    yield run
    run(f"{CLEAN_UP.strip()} --ignore-not-found")
    wait_until(
        lambda: "lan-" not in run("kubectl get carp -o name") and not run("kubectl get pods -l app=web -o name"),
        CHANGE_S,
        "the group of the pool and the pods are gone",
        1,
    )


def test_the_tutorial_serves_a_page_before_and_after_a_handover(kubecarp, paste):
    assert "lan" in paste(CREATE_POOL)
    assert "200 OK" in paste(CREATE_SERVICE + REQUEST)
    (address,) = assigned(kubecarp.api)
    assert address in paste(SHOW_MASTER)

    # A reader takes a moment between two steps, in which the checks of the backups begin to pass.
    wait_until(lambda: "3/3" in paste("kubectl carp status web --check || true"), CHANGE_S, "all members are ready", 1)
    wait_until(lambda: len(kubecarp.holders(address)) == 1, CHANGE_S, "one node has the address")
    before = kubecarp.holders(address)
    assert "200 OK" in paste(f"VIP={address}\n{HAND_OVER}")
    assert kubecarp.holders(address) != before
    paste(CLEAN_UP)


def test_with_spread_the_death_of_the_master_ends_no_connection_to_a_living_pod(kubecarp, paste):
    paste(CREATE_POOL + CREATE_SERVICE)
    (address,) = assigned(kubecarp.api)
    paste("kubectl wait deployment/web --for=condition=Available --timeout=3m")
    paste(SPREAD)
    wait_until(lambda: len(kubecarp.holders(address)) == 1, CHANGE_S, "one node has the address")
    (master,) = kubecarp.holders(address)
    wait_until(lambda: len(detour(kubecarp, master)["spread"][0]["nodes"]) == 3, CHANGE_S, "all nodes take part", 1)
    with contextlib.ExitStack() as stack:
        stack.callback(kubecarp.repair)
        connections = [stack.enter_context(connect(kubecarp, address, 80)) for _ in range(30)]
        pods = [pod for pod in kubecarp.api.list("v1/Pod", "default") if pod["spec"]["nodeName"] != master]
        time.sleep(1)
        tables = (Path(f"/proc/{kubecarp.network_of(pod).pid}/net/{name}") for pod in pods for name in ("tcp", "tcp6"))
        on_living_pods = sum(line.split()[3] == ESTABLISHED for one in tables for line in one.read_text().splitlines())
        kubecarp[master].power_off()
        time.sleep(1)
        answered = 0
        for connection in connections:
            connection.settimeout(8)
            with contextlib.suppress(OSError):
                connection.sendall(b"HEAD / HTTP/1.0\r\n\r\n")
                answered += b"200 OK" in connection.recv(4096)
    assert answered == on_living_pods > 0


def test_the_readme_shows_the_columns_of_a_group(kubecarp):
    run_on_client(kubecarp, f"{README_GROUP}kubectl wait carp/intranet --for=condition=Ready --timeout=3m")
    kubecarp.wait_ready("intranet")
    output = run_on_client(kubecarp, "kubectl get carp intranet")
    run_on_client(kubecarp, "kubectl delete carp intranet")
    print(output)
    assert output.splitlines()[0].split() == README_OUTPUT.splitlines()[0].split()


def test_the_tutorial_for_a_group(kubecarp):
    step = functools.partial(run_on_client, kubecarp)
    step(CREATE_GROUP)
    master = kubecarp.wait_ready("intranet", address="10.77.0.50")["master"]["node"]
    shown = step(SEE_MASTER)
    assert master in shown
    assert " 0% packet loss" in shown
    adverts = step(WATCH_ADVERTS)
    print(adverts)
    assert adverts.count(f"{kubecarp[master].address} > 224.0.0.18") == 5

    with ThreadPoolExecutor(1) as pool:
        pings = pool.submit(step, PING)
        time.sleep(3)
        kubecarp[master].power_off()
    assert int(re.search(r"(\d+) received", pings.result())[1]) >= 98
    kubecarp.repair()
    assert kubecarp.wait_ready("intranet", address="10.77.0.50")["master"]["node"] != master

    step(SHARE)
    assert [kubecarp.holders(address) for address in ("10.77.0.50", "10.77.0.51")] == [["node-1"], ["node-2"]]
    step(DELETE_GROUPS)


def test_the_readme_installs_the_chart_and_gives_a_service_an_address(kubecarp, paste):
    paste("helm uninstall kubecarp --namespace kubecarp-system --wait; kubectl delete namespace kubecarp-system")
    paste(README_INSTALL + README_SERVICE)
    (address,) = assigned(kubecarp.api)
    assert address.startswith("10.77.0.1")
    assert "200 OK" in paste(f"kubectl wait deployment/web --for=condition=Available --timeout=3m\n{REQUEST}")
    wait_until(lambda: "all is well" in paste("kubectl carp status || true"), CHANGE_S, "the status is good", 1)
