"""The status of a CarpNode. ``carp_agent.report.build`` writes it, and the operator reads it."""

from carp_common.status.detour_report import DETOUR_REPORT
from carp_common.status.fields import (
    ADDRESS,
    MESSAGE,
    Flag,
    ListOf,
    Number,
    Record,
    Text,
    Time,
)
from carp_common.status.group_report import GROUP_REPORT

MAX_GROUPS_OF_A_NODE = 1024
"""The maximum number of groups in a CarpNode, because lists in a schema need a bound.

It allows for four interfaces with all 255 VHIDs in use, which is more than one host can carry.
"""

NODE_STATUS = Record(
    "The observed state of the node. Only its agent writes it.",
    heartbeat=Record(
        "Shows that the agent reaches the API server. It reports each change, and also when "
        "nothing has changed for one period.",
        time=Time("When the agent sent this report, by the clock of the node."),
        periodSeconds=Number("How long it takes at most until the next report."),
    ),
    observedGeneration=Number("The generation of this object that the sidecar runs."),
    problems=ListOf(
        "The errors that keep parts of the newest generation from running.", MESSAGE, most=32
    ),
    loggedWarnings=ListOf(
        "The latest warnings in the logs of the agent and the sidecar that no other field shows.",
        Record(
            "One warning.",
            program=Text("agent or sidecar.", longest=16),
            message=MESSAGE,
            time=Time("When it was logged. A repetition within ten minutes does not count."),
            group=Text("The group that it concerns.", longest=63),
            lasting=Flag("Whether it describes a state that has not ended."),
            condition=Text("A name for that state, such as processor.", longest=32),
            required=("message", "time"),
        ),
        most=16,
    ),
    agent=Record(
        "The agent, which connects this node to the Kubernetes API.",
        version=Text("Its version.", longest=32),
        publicKey=Text(
            "The public key with which the operator encrypts the keys of the groups "
            "(X25519, in base64).",
            longest=64,
        ),
    ),
    sidecar=Record(
        "The sidecar, which is the CARP daemon of this node.",
        running=Flag("Whether the sidecar responds.", keep_empty=True),
        version=Text("Its version.", longest=32),
        started=Time("When it started."),
    ),
    interfaces=ListOf(
        "The interfaces of the node that a group could use.",
        Record(
            "One interface.",
            name=Text("Its name.", longest=15),
            state=Text("Up or Down.", longest=4),
            addresses=ListOf(
                "The node's own addresses on the interface.", ADDRESS, most=64, keep_empty=True
            ),
            vhidsInUse=ListOf(
                "The VHIDs that foreign VRRP routers and CARP groups advertise on the interface.",
                Number("A VHID.", 1, 255),
                most=255,
            ),
            required=("name",),
        ),
        most=64,
        atomic=True,
        keep_empty=True,
    ),
    detour=DETOUR_REPORT,
    outdatedView=Text(
        "Why the agent's view of Services and their pods is stale. Absent if it is up to date.",
        longest=1024,
    ),
    hostPorts=ListOf(
        "The hostPorts that the CNI plugin portmap has opened at every address of the node.",
        Record(
            "One port.",
            port=Number("The port number.", 0, 65535),
            protocol=Text("TCP, UDP or SCTP.", longest=4),
            legacy=Flag(
                "True if the port is in the rules of iptables-legacy, where the sidecar "
                "cannot close it.",
                keep_empty=True,
            ),
            required=("port", "protocol"),
        ),
        most=128,
    ),
    rollCall=Number("The last value of spec.rollCall that the agent has seen."),
    kubeProxyPort=Number(
        "The port at which kube-proxy has answered since the agent started.", 1, 65535
    ),
    kubeProxyNeedsIpv6=Flag("True if kube-proxy has answered at ::1, but not at 127.0.0.1."),
    gateways=ListOf("The gateways of the node's default routes.", ADDRESS, most=16),
    groups=ListOf(
        "The state of each group on this node.",
        GROUP_REPORT,
        most=MAX_GROUPS_OF_A_NODE,
        atomic=True,
        keep_empty=True,
    ),
)
