"""Compares the kernel's constants and structures in our source with the kernel's headers.

Python's ``socket`` module lacks most numbers of netlink and nftables, so the source spells them out.
The kernel often accepts a wrong number and does something else, which other tests may not notice.

The test finds a constant by its name. To have a new one checked, name it as the header does, with
or without a leading underscore. A constant with another name needs an entry in one of the tables.
"""

import ast
import importlib
import re
import struct
import subprocess
from collections.abc import Iterator
from enum import EnumType
from pathlib import Path
from typing import NamedTuple

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.needs("cc")]

SOURCE = Path(__file__).resolve().parents[4] / "sidecar"
HEADERS = """
    limits stddef sys/socket linux/if linux/in linux/in6 linux/ip linux/icmp linux/tcp linux/sched
    linux/sockios linux/filter linux/if_packet linux/if_ether linux/pkt_sched linux/rtnetlink
    linux/netconf linux/nexthop linux/fib_rules linux/sock_diag linux/inet_diag linux/netfilter
    linux/netfilter/nfnetlink linux/netfilter/nfnetlink_conntrack linux/netfilter/nf_conntrack_common
    linux/netfilter/nf_conntrack_tcp linux/netfilter/nf_tables linux/netfilter/nf_tables_compat
    linux/netfilter/nf_nat linux/netfilter/xt_TEE linux/netfilter/xt_multiport
    linux/netfilter_ipv4/ip_tables linux/netfilter_ipv6/ip6_tables
"""
INCLUDES = "#define _GNU_SOURCE\n" + "".join(f"#include <{name}.h>\n" for name in HEADERS.split())

COMMON_PREFIXES = "NFTA_ NFT_ NFT_MSG_ NFNL_MSG_ NF_INET_ CTA_ RTM_ IPV4_DEVCONF_"
"""Any module may omit these from a name of several words, or from a message such as NEWLINK."""
PREFIXES = {
    "carp_common.kernel.netlink": "NLMSG_ NLM_F_ NLA_F_",
    "carp_common.kernel.conntrack": "CTA_ IPS_ TCP_CONNTRACK_ IPCTNL_MSG_CT_ CTA_TUPLE_",
    "carp_common.kernel.legacy_iptables": "IPT_SO_",
    "carp_common.kernel.nft_encoding": "NFT_ NF_ NFPROTO_ NF_INET_ NFT_SET_ NFT_PAYLOAD_ NFNL_SUBSYS_",
    "carp_common.kernel.ip_rules": "IPS_",
    "carp_detour.avoid.translation_rules": "NFT_NAT_",
    "carp_common.kernel.server_sockets": "SOCK_DIAG_",
    "carp_sidecar.kernel.requests": "IPV4_DEVCONF_",
    "carp_sidecar.kernel.route_requests": "RTN_ RT_SCOPE_",
    "carp_sidecar.virtual_mac.rule_sets": "NFT_SET_ELEM_",
    "carp_sidecar.health_checks.ping": "ICMP_",
}
"""What these modules omit from any name."""
RENAMED = """
    ADDRESS_GROUPS=RTMGRP_IPV4_IFADDR|RTMGRP_IPV6_IFADDR ANY_SCOPE=RT_SCOPE_NOWHERE
    ARP_FILTER=IPV4_DEVCONF_ARPFILTER AT_LEAST=NFT_CMP_GTE AT_MOST=NFT_CMP_LTE
    CONTROL_PRIORITY=TC_PRIO_CONTROL CT_DESTINATION_PORT=NFT_CT_PROTO_DST DYNSET_ADD=NFT_DYNSET_OP_ADD
    CT_SOURCE_PORT=NFT_CT_PROTO_SRC DESTINATION_NAT=IPS_DST_NAT DYNSET_DELETE=NFT_DYNSET_OP_DELETE
    DYNSET_UPDATE=NFT_DYNSET_OP_UPDATE EQUAL=NFT_CMP_EQ NOT_EQUAL=NFT_CMP_NEQ LESS=NFT_CMP_LT
    GREATER=NFT_CMP_GT FIB_ADDRESS_TYPE=NFT_FIB_RESULT_ADDRTYPE FIB_OIF=NFT_FIB_RESULT_OIF
    FIB_SOURCE=NFTA_FIB_F_SADDR FIB_DESTINATION=NFTA_FIB_F_DADDR FIB_IIF=NFTA_FIB_F_IIF
    FIRST_SMALL_REGISTER=NFT_REG32_00 FREE_REGISTER=NFT_REG_2 VERDICT_REGISTER=NFT_REG_VERDICT
    FULLY_RANDOM=NF_NAT_RANGE_PROTO_RANDOM_FULLY GENERATION_ID=NFTA_GEN_ID GET_ROUTE=RTM_GETROUTE
    GET_NEXT_HOP=RTM_GETNEXTHOP NEWELEMENT=NFT_MSG_NEWSETELEM
    GETELEMENT=NFT_MSG_GETSETELEM DELELEMENT=NFT_MSG_DELSETELEM IFLA_NAME=IFLA_IFNAME
    IFLA_INFO=IFLA_LINKINFO INFO_KIND=IFLA_INFO_KIND ICMPX_PORT=NFT_REJECT_ICMPX_PORT_UNREACH
    ICMPX_UNREACHABLE=NFT_REJECT_ICMPX_UNREACH TCP_RESET=NFT_REJECT_TCP_RST
    KIND_WITHOUT_FLAGS=NLA_TYPE_MASK&0xffff LINK_HEADER=NFT_PAYLOAD_LL_HEADER
    NOT_DESTINATION=IPT_INV_DSTIP ON_LINK=RTNH_F_ONLINK PROTOCOL_INFO=CTA_PROTOINFO
    PMTUDISC_DO=IP_PMTUDISC_DO SKIP_STATISTICS=RTEXT_FILTER_SKIP_STATS VERDICT_RETURN=NFT_RETURN
    conntrack.CONNTRACK=NFNL_SUBSYS_CTNETLINK conntrack.ORIGINAL=CTA_TUPLE_ORIG
    conntrack.TRANSLATED=IPS_DST_NAT nft_encoding.REGISTER=NFT_REG_1 nft_encoding.DYNAMIC=NFT_SET_EVAL
    ip_rules.INVALID=NF_CT_STATE_INVALID_BIT ip_rules.NEW=NF_CT_STATE_BIT(IP_CT_NEW)
    LOAD_NUMBER=BPF_LD|BPF_IMM LOAD_WORD=BPF_LD|BPF_W|BPF_ABS LOAD_HALF=BPF_LD|BPF_H|BPF_ABS
    LOAD_BYTE=BPF_LD|BPF_B|BPF_ABS LOAD_WORD_AT_X=BPF_LD|BPF_W|BPF_IND X_LOAD_NUMBER=BPF_LDX|BPF_IMM
    X_LOAD_MEMORY=BPF_LDX|BPF_MEM A_TO_X=BPF_MISC|BPF_TAX IF_EQUAL=BPF_JMP|BPF_JEQ
    IF_EQUAL_X=BPF_JMP|BPF_JEQ|BPF_X IF_ANY_BIT=BPF_JMP|BPF_JSET socket_options.STORE=BPF_ST
    socket_options.JUMP=BPF_JMP|BPF_JA socket_options.RETURN=BPF_RET
    socket_options.NETLINK_ATTRIBUTE=0u+SKF_AD_OFF+SKF_AD_NLATTR
    IF_AT_LEAST=BPF_JMP|BPF_JGE socket_options.PACKET_TYPE=0u+SKF_AD_OFF+SKF_AD_PKTTYPE
    socket_options.VLAN_TAG=0u+SKF_AD_OFF+SKF_AD_VLAN_TAG
    socket_options.VLAN_TAG_PRESENT=0u+SKF_AD_OFF+SKF_AD_VLAN_TAG_PRESENT
"""
"""Our name, with its module if it is a common word, and the expression in C."""
STRUCTURES = {
    "carp_common.kernel.netlink.HEADER": "nlmsghdr nlmsg_len nlmsg_type nlmsg_flags nlmsg_seq nlmsg_pid",
    "carp_common.kernel.legacy_iptables._INFO": "ipt_getinfo name size",
    "carp_common.kernel.legacy_iptables._ENTRIES": "ipt_get_entries name size",
    "carp_detour.kernel.uplink._ADDRESS": "ifaddrmsg ifa_prefixlen ifa_index",
    "carp_detour.kernel.uplink._NEW_NEIGHBOR": "ndmsg ndm_family ndm_ifindex ndm_flags",
    "carp_detour.kernel.uplink._LINK": "ifinfomsg ifi_index",
    "carp_common.kernel.server_sockets._REQUEST": "inet_diag_req_v2 sdiag_family sdiag_protocol idiag_states",
    "carp_common.kernel.server_sockets._REPLY": "inet_diag_msg id.idiag_sport id.idiag_src id.idiag_if",
    "carp_sidecar.kernel.host_ports._MULTIPORT": "xt_multiport_v1 count ports",
    "carp_common.kernel.legacy_iptables._EXTENSION": "xt_entry_match u.user.match_size u.user.name",
    "carp_sidecar.kernel.requests._LINK": "ifinfomsg ifi_family ifi_type ifi_index ifi_flags ifi_change",
    "carp_sidecar.kernel.requests._ADDRESS": "ifaddrmsg ifa_family ifa_prefixlen ifa_flags ifa_scope ifa_index",
    "carp_sidecar.kernel.socket_options._INSTRUCTION": "sock_filter code jt jf k",
    "carp_sidecar.kernel.socket_options._MEMBERSHIP": "packet_mreq mr_ifindex mr_type mr_alen mr_address",
    "carp_sidecar.packets.probe._PKTINFO": "in_pktinfo ipi_ifindex ipi_spec_dst ipi_addr",
}
"""For a ``struct.Struct``: the structure in C, and the members that it does not skip as padding."""


class Claim(NamedTuple):
    """A number of our source, which has to equal one of the expressions in C."""

    place: str
    value: int
    expressions: list[str]


def compile_c(*options: str, text: str) -> str:
    done = subprocess.run(
        ["cc", "-x", "c", "-", *options],
        input=INCLUDES + text,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def constants() -> Iterator[tuple[str, str, int]]:
    """Yield module, name and value of each integer that a module or one of its enums defines."""
    for path in sorted(SOURCE.glob("carp_*/**/[!_]*.py")):
        nodes = ast.walk(ast.parse(path.read_text()))
        assigned = {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}
        module = ".".join(path.relative_to(SOURCE).with_suffix("").parts)
        values = vars(importlib.import_module(module))
        enums = [value.__members__ for value in values.values() if isinstance(value, EnumType)]
        for namespace in (values, *enums):
            for name, value in namespace.items():
                if name in assigned and name.isupper() and isinstance(value, int):
                    yield module, name, int(value)


def names_in_headers() -> set[str]:
    """The macros without parameters, and the members of all enums."""
    macros = re.findall(r"^#define (\w+) \S", compile_c("-E", "-dM", text=""), re.MULTILINE)
    members = re.findall(r"\b[A-Z][A-Z0-9_]+\b", compile_c("-E", "-P", text=""))
    return {*macros, *members}


def claims_of_constants() -> Iterator[Claim]:
    in_headers = names_in_headers()
    renamed = dict(entry.split("=") for entry in RENAMED.split())
    for module, name, value in constants():
        bare = name.lstrip("_")
        prefixes = ["", *PREFIXES.get(module, "").split()]
        if re.match("NEW|GET|DEL|.*_", bare):
            prefixes += COMMON_PREFIXES.split()
        expression = renamed.get(f"{module.rpartition('.')[2]}.{bare}") or renamed.get(bare)
        found = [expression] if expression else [prefix + bare for prefix in prefixes if prefix + bare in in_headers]
        if found:
            yield Claim(f"{module}.{name}", value, found)


def claims_of_structures() -> Iterator[Claim]:
    for place, description in STRUCTURES.items():
        module, _, name = place.rpartition(".")
        layout = getattr(importlib.import_module(module), name)
        structure, *members = description.split()
        for offset, member in zip(offsets(layout.format), members, strict=True):
            yield Claim(place, offset, [f"offsetof(struct {structure}, {member})"])


def offsets(layout: str) -> Iterator[int]:
    """Yield the offset of each item of a ``struct`` format that is not padding."""
    for item in re.finditer(r"(\d*)([a-zA-Z])", layout):
        count, kind = item.groups()
        if kind != "x" and count != "0":
            yield struct.calcsize(f"{layout[: item.start()]}0{kind}")


def evaluate(expressions: list[str], folder: Path) -> dict[str, int]:
    """Let a C program print the value of each expression."""
    program = folder / "constants"
    calls = "".join(f'__builtin_printf("%lld\\n", (long long)({one}));\n' for one in expressions)
    compile_c("-o", str(program), text=f"int main(void) {{\n{calls}}}\n")
    output = subprocess.check_output([program], text=True, timeout=60)
    return dict(zip(expressions, map(int, output.split()), strict=True))


def test_the_numbers_of_the_source_are_those_of_the_headers(tmp_path):
    claims = [*claims_of_constants(), *claims_of_structures()]
    values = evaluate([one for claim in claims for one in claim.expressions], tmp_path)
    wrong = [
        f"{place} is {value}, but the headers have { {one: values[one] for one in expressions} }"
        for place, value, expressions in claims
        if value not in map(values.get, expressions)
    ]
    assert not wrong, "\n".join(wrong)
    assert len(claims) > 400, "the search has lost sight of many constants; check the tables"
