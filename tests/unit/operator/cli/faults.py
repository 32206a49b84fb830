"""In-memory clusters with one fault each, whose statuses the operator's own code has written."""

import copy
from ipaddress import ip_address

from carp_operator.api.control_plane import ControlPlane
from carp_operator.api.names import REFUSED_WRITES_ANNOTATION
from carp_operator.api.refused_writes import WriteTarget, Written, write_annotation
from carp_operator.controller.cache import Kind
from carp_operator.kube import paths
from lab.fakes.service_world import ServiceWorld
from unit.operator.cli.samples import workload
from unit.operator.fake_cluster import NOW, FakeApi, ago, event, lease

DETOUR = {"active": True, "probing": True}
FAULTS = {}
"""For each fault, the function that causes it, and the exit code and reason codes that 0.10.0 gives for it."""


class Scene(ServiceWorld):
    """Three nodes, the CarpGroup intranet, and the Service web of the pool lan. Node a is master of both."""

    def __init__(self):
        super().__init__(nodes="")
        self.now = NOW - 600
        self.lease = lease()
        self.more = []
        """Objects that the operator does not read."""
        self.add_node("a", "10.77.0.1")
        self.apply_group("intranet")
        self.pool("lan", "10.77.0.200")
        self.service("web")
        self.rest()
        self.add_node("b", "10.77.0.2")
        self.add_node("c", "10.77.0.3")
        for agent in self.agents.values():
            agent.detour = dict(DETOUR)
        self.rest()
        self.events.clear()
        self.now = NOW - 60

    def reports(self, nodes, group="intranet", **fields):
        for name in nodes:
            self.agents[name].seen[group] = fields

    def stops_answering(self, host, state="Dead"):
        self.agents[host].reporting = False
        for agent in self.agents.values():
            if agent.name != host:
                agent.detour = DETOUR | {"avoidedHosts": [{"name": host, "state": state, "since": ago(20)}]}

    def node_status(self, name):
        return self.objects[Kind.CARP_NODE][name]["status"]

    def refuse(self, errors):
        for target, error in errors.items():
            self.cache.set_refused(target, error)
        annotation = write_annotation("operator-1", self.cache.world.refused)
        self.lease["metadata"]["annotations"] = {REFUSED_WRITES_ANNOTATION: annotation}

    def wait(self):
        """Let the operator report what has lasted."""
        self.rest()
        self.now += 10
        self.rest()

    def api(self):
        kinds = Kind.GROUP, Kind.NODE, Kind.CARP_NODE, Kind.SERVICE, Kind.POOL
        bodies = [body | {"kind": str(kind)} for kind in kinds for body in self.objects[kind].values()]
        events = [
            event(one.group, one.reason, one.note, age_s=50, warning=True) | {"related": {"name": one.node}}
            for one in self.events
            if one.warning
        ]
        for number, body in enumerate(events):
            body["metadata"]["name"] += f".{number}"
            body["regarding"]["uid"] = (
                self.objects[Kind.GROUP].get(body["regarding"]["name"], {}).get("metadata", {}).get("uid")
            )
        operator = workload("Deployment", "operator", wanted=1, made=1, ready=1)
        api = FakeApi(*copy.deepcopy([*bodies, *events, self.lease, operator, *self.more]))
        for name, body in self.objects[Kind.NAMESPACE].items():
            api.objects[f"{paths.namespaces()}/{name}"] = body | {"kind": "Namespace"}
        return api


def cluster_with(name):
    """Return the API server of a cluster with this fault."""
    scene = Scene()
    steps = FAULTS[name][0](scene) or iter(())
    next(steps, None)
    scene.wait()
    next(steps, None)  # What follows a ``yield`` happens after the operator's last round.
    return scene.api()


def fault(exit_code, reasons):
    def register(cause):
        FAULTS[cause.__name__] = cause, exit_code, set(reasons.split())
        return cause

    return register


def kyverno(resource):
    return (
        f'admission webhook "validate.kyverno.svc-fail" denied the request: \n\nresource {resource} was blocked due to '
        "the following policies \n\nrequire-labels:\n  check-for-labels: 'validation error: The label is required.'\n"
    )


def failing(check, error):
    """The report of a member whose health check fails, as it does on the master."""
    return {
        "fitness": "Failing",
        "healthChecks": [{"name": check, "passing": False, "message": error}],
        "warnings": ["the master cannot serve, and no backup has taken over: the health checks of its host fail"],
        "warningCodes": ["MasterCannotServe"],
    }


@fault(0, "")
def nothing(_scene):
    pass


@fault(1, "Avoided")
def dead_backup(scene):
    scene.stops_answering("c")


@fault(1, "Avoided MemberNotReady NotReady")
def dead_backup_that_is_not_ready(scene):
    scene.stops_answering("c")
    scene.add_node("c", ready=False)


@fault(1, "Avoided")
def silent_master(scene):
    scene.stops_answering("a", "Silent")


@fault(1, "MemberNotReady NotReady")
def node_not_ready(scene):
    scene.add_node("b", ready=False)


@fault(1, "GroupRefused MemberNotReady NoReadyNode NotReady")
def no_node_ready(scene):
    for name in "abc":
        scene.add_node(name, ready=False)


@fault(1, "MemberNotReady SidecarNotRunning")
def two_sidecars_stopped(scene):
    for name in "bc":
        scene.agents[name].up = False


@fault(1, "GroupRefused MemberNotReady NoMaster SidecarNotRunning")
def all_sidecars_stopped(scene):
    for agent in scene.agents.values():
        agent.up = False


@fault(1, "NotReporting")
def missed_heartbeats(scene):
    yield
    for name in "bc":
        scene.node_status(name)["heartbeat"] = {"time": ago(100), "periodSeconds": 20}


@fault(1, "OutdatedView")
def outdated_view(scene):
    yield
    scene.node_status("b")["outdatedView"] = "the watch of Services fails"


@fault(1, "Problem")
def rejected_configuration(scene):
    yield
    scene.node_status("b")["problems"] = ["group[intranet].interface: there is no eth9"]


@fault(0, "Cordoned Maintenance")
def cordon_and_maintenance(scene):
    scene.add_node("b", cordoned=True)
    scene.add_node("c", maintenance=True)


@fault(1, "HealthCheckFailed MasterCannotServe Warning")
def check_fails_everywhere(scene):
    scene.apply_group("intranet", healthChecks=[{"name": "ingress", "httpGet": {"port": 8082, "path": "/ping"}}])
    scene.rest()
    scene.reports("abc", **failing("ingress", "Connection refused"))


@fault(1, "HealthCheckFailed")
def check_fails_on_a_backup(scene):
    scene.reports("b", fitness="Failing", healthChecks=[{"name": "disk", "passing": False, "message": "exit code 1"}])


@fault(1, "HealthCheckFailed MasterCannotServe Warning")
def kube_proxy_fails_everywhere(scene):
    scene.reports("abc", "lan-1", **failing("kube-proxy", "Connection refused"))


@fault(1, "MasterCannotServe PodsUnreachable")
def pods_unreachable(scene):
    scene.reports("abc", "lan-1", forwardingFault="IP forwarding is off")


@fault(1, "NoReadyPod")
def service_without_pods(scene):
    scene.reports("a", "lan-1", servicesWithoutPods=["default/web"])


@fault(1, "MemberNotReady")
def interface_down(scene):
    scene.reports("b", interfaceState="Down")


@fault(1, "AddressNotHeld")
def address_missing_from_the_kernel(scene):
    scene.reports("a", missingAddresses=["10.77.0.100"])


@fault(1, "AuthenticationFailed")
def wrong_signature(scene):
    scene.reports("abc", authenticationFailed=True)


@fault(1, "AddressTaken")
def foreign_host_has_the_address(scene):
    scene.reports("a", addressConflict={"mac": "02:00:00:00:00:09"})


@fault(1, "SplitBrain")
def split_brain(scene):
    for group in "intranet", "lan-1":
        scene.reports("ab", group, state="Master")


@fault(1, "OperatorLate")
def operator_lags(scene):
    yield
    for name, state in ("a", "Backup"), ("b", "Master"):
        for report in scene.node_status(name)["groups"]:
            report |= {"state": state, "since": ago(30)}


@fault(0, "ClientsWouldHang")
def client_list_fails(scene):
    for group in "intranet", "lan-1":
        scene.reports("abc", group, clientList={"state": "Failing", "reason": "TCP port 9112 is closed"})


@fault(0, "Warning")
def no_fence(scene):
    scene.reports("ab", fence={"active": "Lifetime", "reason": "nft is missing"})
    yield
    scene.node_status("a")["loggedWarnings"] = [{"program": "sidecar", "message": "nft is missing", "time": ago(5)}]


@fault(1, "Warning")
def conntrack_table_full(scene):
    yield
    warning = {"program": "agent", "message": "the conntrack table is nearly full", "time": ago(5), "lasting": True}
    scene.node_status("a")["loggedWarnings"] = [warning]


@fault(0, "NoPing")
def pings_blocked(scene):
    scene.agents["a"].detour = DETOUR | {"unknownHosts": ["b", "c"]}


@fault(0, "DetourOff")
def detour_off(scene):
    for agent in scene.agents.values():
        agent.detour = {"active": False, "reason": "kube-proxy is in the mode IPVS", "reasonCode": "Ipvs"}


@fault(1, "OutdatedProxy")
def outdated_proxy(scene):
    scene.agents["b"].detour = DETOUR | {"outdatedProxy": "kube-proxy lacks a pod of default/web"}


@fault(1, "SecretNotFound")
def missing_secret(scene):
    scene.apply_group("second", "10.77.0.101", authentication={"secretRef": {"name": "absent"}})


@fault(1, "InterfaceNotFound")
def group_in_another_network(scene):
    scene.apply_group("second", "192.0.2.1")


@fault(1, "AddressConflict")
def group_with_the_address_of_a_service(scene):
    scene.apply_group("second", "10.77.0.200")


@fault(1, "NoBackup")
def group_without_a_backup(scene):
    scene.add_node("a", labels={"edge": "yes"})
    scene.apply_group("intranet", nodeSelector={"matchLabels": {"edge": "yes"}})


@fault(1, "NotSeen")
def group_not_seen(scene):
    yield
    scene.apply_group("second", "10.77.0.101")


@fault(0, "ApiAddress")
def address_of_the_api(scene):
    scene.cache.world.control_plane = ControlPlane(address=ip_address("10.77.0.101"))
    scene.apply_group("api", "10.77.0.101")


@fault(1, "PoolExhausted")
def full_pool(scene):
    scene.service("late")
    scene.service("later")


@fault(1, "PoolExhausted")
def two_full_pools(scene):
    scene.pool("more", "10.77.0.201")
    scene.service("shop")
    scene.rest()
    scene.service("late")


@fault(1, "PoolExhausted")
def full_pool_beside_one_for_others(scene):
    scene.pool("more", "10.77.0.201", namespaceSelector={"matchLabels": {"team": "shop"}})
    scene.service("late")


@fault(1, "PoolExhausted")
def pool_whose_last_address_is_in_use(scene):
    scene.other_machines["10.77.0.201"] = "02:00:00:00:00:09"
    scene.pool("more", "10.77.0.201")
    scene.service("late", externalTrafficPolicy="Local", healthCheckNodePort=30100)
    scene.rest()


@fault(1, "NoNetwork")
def pool_in_another_network(scene):
    scene.pool("more", "192.0.2.1", autoAssign=False)
    scene.service("late", annotations={"kubecarp.io/pool": "more"})


@fault(1, "NotAllowed")
def pool_that_excludes_the_service(scene):
    scene.pool("more", "10.77.0.201", serviceSelector={"matchLabels": {"team": "shop"}})
    scene.service("late", annotations={"kubecarp.io/pool": "more"})


@fault(1, "GroupRefused NoEligibleNode")
def pool_that_selects_no_node(scene):
    scene.pool("more", "10.77.0.201", group={"nodeSelector": {"matchLabels": {"edge": "yes"}}})
    scene.service("late")


@fault(1, "Overlaps")
def overlapping_pools(scene):
    scene.pool("more", "10.77.0.200-10.77.0.201")


@fault(1, "NotInPool")
def request_outside_the_pools(scene):
    scene.service("late", annotations={"kubecarp.io/addresses": "10.77.0.9"})


@fault(1, "WriteRefused")
def webhook_refuses_groups(scene):
    scene.pool("lan", "10.77.0.200-10.77.0.209")
    for number in range(4):
        scene.service(f"web{number}", externalTrafficPolicy="Local", healthCheckNodePort=30000 + number)
    names = [write.name for write in scene.plan_services().groups]
    scene._write_group = lambda _write: None
    scene.refuse({WriteTarget(Written.GROUP, name): kyverno(f"CarpGroup//{name}") for name in names})


@fault(1, "NotStored WriteRefused")
def webhook_refuses_keys(scene):
    resource = "Secret/kubecarp-system/kubecarp-key-{}"
    scene.refuse({WriteTarget(Written.KEY, name): kyverno(resource.format(name)) for name in ("intranet", "lan-1")})


@fault(1, "OperatorSilent")
def silent_operator(scene):
    scene.lease = lease(silent_s=240)


@fault(1, "FailedCreate")
def pods_refused(scene):
    scene.more.append(workload("DaemonSet", "agent", wanted=3, made=0, ready=0))
    refusal = event("kubecarp-agent", "FailedCreate", 'pods "x" is forbidden: violates PodSecurity "baseline"')
    refusal["metadata"]["namespace"] = "kubecarp-system"
    scene.more.append(refusal)
