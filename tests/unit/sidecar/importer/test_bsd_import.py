"""``carp-sidecar import`` for the BSDs, the firewalls and ucarp: the groups, the report and the passwords."""

import base64
import hmac
import os
import shlex
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from carp_common.runtime.user_files import MB
from carp_operator.groups.plan.ranks import rank_members
from carp_protocol.errors import ConfigError
from carp_protocol.packets.auth import CompatibleDigest
from carp_protocol.settings.config import Dialect, MacAddress, Mode
from carp_sidecar.cli import main
from carp_sidecar.daemon.config_file import load
from carp_sidecar.importer.bsd.command import convert
from lab.fakes import bsd_files as files
from lab.fakes.bsd_files import PASSWORD, read_carp_groups, read_groups

ROOT = Path(__file__).resolve().parents[4]
ALIAS = 'ifconfig_em0_alias0="inet vhid 1 pass hunter2 alias 192.0.2.10/32"\n'
QUICK = settings(max_examples=60, derandomize=True, deadline=None)


def imported(text, name="file", *, more=None, **options):
    """Return the groups, and the line and keyword of each warning in the report."""
    documents, host = convert({name: text, **(more or {})}, **options)
    assert PASSWORD not in documents.text + str(host.left)
    return read_groups(documents), sorted({(line.number, keyword) for line, keyword, _ in host.left})


def only(text, name="file", **options):
    """The one group of a file that is translated completely."""
    (group,), left = imported(text, name, **options)
    assert not left
    return group


def addresses(group):
    return {str(address) for address in group.addresses}


def refusal(text, name="file"):
    with pytest.raises(ConfigError) as caught:
        convert({name: text})
    assert PASSWORD not in str(caught.value)
    return str(caught.value)


def test_an_assignment_may_add_to_a_variable():
    assert only('OPTS="-i eth0 -v 1 -a 192.0.2.10 -p hunter2"\nOPTS+=" -k 100"\nucarp $OPTS\n').advskew == 100


def test_a_pasted_sysctl_command_counts():
    assert only(ALIAS, more={"sysctl.conf": "sysctl net.inet.carp.preempt=1\n"}).preemption.enabled


@pytest.mark.parametrize(
    "text, words",
    [
        ("ID=1\nfor ID in 7; do\nucarp -i eth0 -v $ID -a 192.0.2.10 -p hunter2\ndone\n", "vhid"),
        ('ucarp_enable="NO"\nucarp_addr="192.0.2.10"\nucarp_pass="hunter2"\n', "does not start ucarp"),
        (
            "source more/*\niface eth0 inet manual\n ucarp-vid 1\n ucarp-vip 192.0.2.10\n ucarp-password hunter2\n",
            "not read",
        ),
        ('ifconfig_em0_alias0="inet vhid 1 pass hunter2 alias 192.0.2.10/32 192.0.2.11/32"\n', "second address"),
        ('ifconfig_em0_alias0="inet6 vhid 1 pass hunter2 fe80::1/64"\n', "so set `interface`"),
    ],
)
def test_what_could_give_a_wrong_group_is_named(text, words):
    try:
        said = str(convert({"file": text})[1].left)
    except ConfigError as error:
        said = str(error)
    assert words in said


# ---- FreeBSD --------------------------------------------------------------------------------------------------


def test_rc_conf_is_imported():
    (first, second), left = imported(files.RC_CONF, more={"sysctl.conf": files.SYSCTL_CONF})
    assert not left
    assert (first.name, first.vhid, first.advskew, first.advertisement_interval_s) == ("em0-vhid1", 1, 20, 2)
    assert addresses(first) == {"192.0.2.10", "2001:db8::10"}
    assert (second.name, second.vhid, second.advertisement_interval_s) == ("em1-7-vhid7", 7, 1)
    assert addresses(second) == {"198.51.100.10", "198.51.100.11", "198.51.100.12"}
    for group in (first, second):
        keys = group.authentication
        assert (keys.mode, keys.dialect, keys.key) == (Mode.COMPATIBLE, Dialect.COMMON, b"hunter2")
        assert (group.interface, group.mac_address, group.preemption.enabled) == (None, MacAddress.VIRTUAL, True)
        assert group.sync_group == "em0-vhid1"


def test_without_preemption_freebsd_moves_each_vhid_alone():
    groups, _ = imported(files.RC_CONF)
    assert [(group.preemption.enabled, group.sync_group) for group in groups] == [(False, "")] * 2


@pytest.mark.parametrize("router, skews", [("router-002", (0, 100)), ("router-003", (100, 0))])
def test_the_routers_of_the_examples(router, skews, tmp_path):
    rc_conf = (
        f'ifconfig_vmx0_alias0="inet vhid 1 advskew {skews[0]} pass hunter2 alias 172.27.27.13/27"\n'
        f'ifconfig_vmx1_alias0="inet vhid 2 advskew {skews[1]} pass hunter2 alias 203.0.113.230/32"\n'
    )
    groups, left = imported(rc_conf, more={"sysctl.conf": files.SYSCTL_CONF})
    example = tmp_path / "sidecar.toml"
    example.write_text(
        (ROOT / f"examples/routers/{router}.toml")
        .read_text()
        .replace('key_file = "/etc/kubecarp/key"', f'key = "{"42" * 32}"')
    )
    example.chmod(0o600)
    for ours, theirs in zip(groups, load(str(example)).groups, strict=True):
        for field in ("vhid", "addresses", "advskew", "advertisement_interval_s", "preemption", "sync_group"):
            assert getattr(ours, field) == getattr(theirs, field)
    assert left == [(2, "advskew")], "FreeBSD demotes both together, but a sync group needs one advskew"


@pytest.mark.parametrize(
    "text",
    [
        'ifconfig_em0="inet 192.0.2.10/24 vhid 1 pass hunter2"',
        'ifconfig_em0_alias7="vhid 1 pass hunter2 alias 192.0.2.10/24"',
        "ifconfig_em0_alias0='inet 192.0.2.10 netmask 0xffffff00 broadcast 192.0.2.255 vhid 1 pass hunter2'",
        'ifconfig_em0_aliases="inet 192.0.2.9/24 inet 192.0.2.10/24 vhid 1 pass hunter2 inet6 2001:db8::1/64"',
        'export ifconfig_em0_alias0="inet 192.0.2.10/24"" vhid 1"\\ pass\\ hunter2; a=b # vhid 2',
        (
            'a="inet 192.0.2.10/24"\nifconfig_em0_alias0="$a"\n'
            'ifconfig_em0_alias0="${ifconfig_em0_alias0} vhid ${id:-1} pass hunter2"'
        ),
        'ifconfig_em0="DHCP vhid 1 pass \'hunter2\'"\nifconfig_em0_alias0="inet 192.0.2.10/24 vhid 1"',
        'cloned_interfaces="carp0"\nifconfig_carp0="vhid 1 pass hunter2 192.0.2.10/24"',
        'ifconfig_carp0="vhid 1 pass hunter2"\nipv4_addrs_carp0="192.0.2.10/24"',
        (
            'cat <<EOF\nit\'s\nifconfig_e1="inet 10.0.0.1/8 vhid 2"\n'
            'EOF\nifconfig_em0="inet 192.0.2.10/24 vhid 1 pass hunter2"'
        ),
        'ifconfig_carp0="create; vhid 1 carpdev wm0 pass hunter2; inet 192.0.2.10/24"',
    ],
)
def test_spellings_of_rc_conf(text):
    group = only(text)
    assert (group.vhid, addresses(group), group.authentication.key) == (1, {"192.0.2.10"}, b"hunter2")
    assert [str(subnet) for subnet in group.subnets] == ["192.0.2.10/24"]


def test_a_cloned_interface_has_all_its_addresses():
    text = (
        'ifconfig_carp0="vhid 1 pass x 192.0.2.10/24"\n'
        'ifconfig_carp0_alias0="192.0.2.11/32"\nipv6_ifconfig_carp0_alias0="2001:db8::a-b"'
    )
    assert addresses(only(text)) == {"192.0.2.10", "192.0.2.11", "2001:db8::a", "2001:db8::b"}


def test_files_of_one_host_share_their_variables():
    (group,), left = imported("skew=100\n", more={"netif": ALIAS.replace("vhid 1", "vhid 1 advskew $skew")})
    assert (group.advskew, left) == (100, [])


def test_a_link_local_address_is_not_the_first():
    group = only('ifconfig_em0_aliases="inet6 fe80::1%em0/64 vhid 1 pass x inet6 2001:db8::1/64 vhid 1"')
    assert [str(address) for address in group.addresses] == ["2001:db8::1", "fe80::1"]


@pytest.mark.parametrize(
    "line, keyword",
    [
        ('ifconfig_e1="inet 10.0.0.1/8 vhid 256 pass hunter2"', "vhid"),
        ('ifconfig_e1="inet 10.0.0.1/8 vhid hunter2"', "vhid"),
        ('ifconfig_e1="inet 10.0.0.1/8 vhid 2 advskew $(cat skew) pass hunter2"', "advskew"),
        ('ifconfig_e1="inet 10.0.0.1/8 vhid 2 advskew {{ skew }} pass hunter2"', "advskew"),
        ('true && s=1; ifconfig_e1="inet 10.0.0.1/8 vhid 2 advskew $s pass hunter2"', "advskew"),
        ('if true; then ifconfig_e1="inet 10.0.0.1/8 vhid 2 pass hunter2"; fi', "ifconfig_e1"),
        ('ifconfig_e1="inet 10.0.0.300/8 vhid 2 pass hunter2"', "address"),
        ('ifconfig_e1="inet www.example.org vhid 2 pass hunter2"', "address"),
        ('ifconfig_e1="inet $address vhid 2 pass hunter2"', "ifconfig"),
        ('ifconfig_e1="inet 10.0.0.1/8 vhid 2 carpver 3"', "carpver"),
        ('ifconfig_e1="inet 192.0.2.10/24 vhid 2 pass hunter2"', "vhid"),
        ('ifconfig_e1_alias0="inet 10.0.0.1-40/8 vhid 2 pass hunter2"', "vhid"),
        ('ifconfig_e1_alias0="" ifconfig_e1_alias1="inet 10.0.0.1/8 vhid 2 pass hunter2"', "ifconfig_e1_alias1"),
        ('ifconfig_e1_alias0="vhid 2 pass hunter2 inet 10.0.0.1/8"', "ifconfig_e1_alias0"),
        ('ifconfig_e1_alias0="inet 10.0.0.1/8 vhid 2 pass hunter2" ifconfig_e1_alias0="inet 10.0.0.2/8"', "vhid"),
        ('sysrc ifconfig_e1_alias0="inet 10.0.0.1/8 vhid 2 pass hunter2"', "command"),
        (". /etc/rc.conf.carp", "source"),
        ("pfsync_enable=YES", "pfsync"),
    ],
)
def test_what_cannot_be_shared_is_listed_and_the_rest_is_imported(line, keyword):
    groups, left = imported(f"{ALIAS}\n{line}\n")
    assert [group.name for group in groups] == ["em0-vhid1"]
    assert (3, keyword) in left


def test_no_command_is_run(tmp_path):
    witness = tmp_path / "ran"
    (group,), left = imported(f"touch {witness}\n" + ALIAS.replace(PASSWORD, f"$(touch {witness})`touch {witness}`"))
    assert not witness.exists()
    assert (group.authentication.key, left) == (b"missing", [(2, "pass")])


@pytest.mark.parametrize("joins, peers", [(False, ("192.0.2.3",)), (True, ("192.0.2.2", "192.0.2.3"))])
def test_a_unicast_peer_of_freebsd_needs_the_mac_of_the_interface(joins, peers):
    (group,), left = imported(
        'ifconfig_em0="inet 192.0.2.2/24"\n' + ALIAS.replace("vhid 1", "vhid 1 peer 192.0.2.3"), joins=joins
    )
    assert (group.peers.addresses, group.mac_address, left) == (peers, MacAddress.INTERFACE, [(2, "peer")])


def test_a_subnet_without_an_own_address_is_listed():
    assert imported('ifconfig_em0="inet 10.0.0.2/24"\n' + ALIAS)[1] == [(2, "interface")]


# ---- passwords ------------------------------------------------------------------------------------------------


def test_ifconfig_cuts_the_password_at_19_bytes():
    assert only(ALIAS.replace(PASSWORD, "0123456789abcdefghijklm")).authentication.key == b"0123456789abcdefghi"


def test_no_password_signs_like_an_empty_key():
    (group,), left = imported(ALIAS.replace("pass hunter2", ""))
    expected = hmac.digest(b"", bytes([2, 1, 1, 192, 0, 2, 10]) + bytes(8), "sha1")
    assert CompatibleDigest(group.authentication.key, 1, group.addresses).sign(0) == expected
    assert left == [(1, "pass")]


def test_a_carp_group_needs_a_password():
    documents, host = convert({"file": ALIAS.replace("pass hunter2", "")}, kubernetes=True)
    assert not documents.secrets
    assert "Create the Secret em0-vhid1-password" in str(host.left)


def test_only_the_last_alias_keeps_its_quotes():
    text = "".join(f"ifconfig_em0_alias{n}=\"inet 192.0.2.{n}/32 vhid {n} pass 'abc'\"\n" for n in (1, 2))
    groups, left = imported(text)
    assert [group.authentication.key for group in groups] == [b"abc", b"'abc'"]
    assert left == [(1, "pass"), (2, "pass")]


def test_a_password_with_a_space_is_listed_without_its_words():
    assert imported(ALIAS.replace(PASSWORD, f"my {PASSWORD}"))[1] == [(1, "ifconfig")]


@pytest.mark.parametrize(
    "text, written, key",
    [
        (files.OPNSENSE, "a b&amp;c'd\\", b"ab&c\\'d\\\\"),
        (files.OPNSENSE, "<![CDATA[a&amp;b]]>", b"a&amp;b"),
        (files.PFSENSE, "a&amp;b &quot;c&copy", b'a&b\\"c&copy'),
    ],
    ids=["escapes", "OPNsense CDATA", "pfSense CDATA"],
)
def test_the_firewalls_change_a_password_on_its_way_to_the_kernel(text, written, key):
    assert imported(text.replace(PASSWORD, written))[0][0].authentication.key == key


# ---- OpenBSD and NetBSD ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("name", ["hostname.carp0", "copy.txt"])
def test_the_files_of_openbsd_are_imported(name):
    group = only(files.HOSTNAME_CARP, name)
    assert (group.vhid, group.advskew, group.advertisement_interval_s, group.authentication.key) == (
        1,
        20,
        2,
        b"hunter2",
    )
    assert addresses(group) == {"192.0.2.10", "192.0.2.11", "2001:db8::10"}
    assert (group.authentication.dialect, group.mac_address) == (Dialect.OPENBSD, MacAddress.VIRTUAL)


@pytest.mark.parametrize("name", ["ifconfig.carp0", "copy.txt"])
def test_the_files_of_netbsd_are_imported(name):
    group = only(files.IFCONFIG_CARP, name)
    assert (group.advskew, addresses(group), group.authentication.dialect) == (
        20,
        {"192.0.2.10", "192.0.2.11"},
        Dialect.COMMON,
    )
    assert imported(files.IFCONFIG_CARP + "inet6 2001:db8::10 prefixlen 64\n", name)[1] == [(1, "inet6")]


def test_the_name_decides_where_both_bsds_write_the_same():
    text = "inet 192.0.2.10/24 vhid 1 carpdev em0 pass hunter2"
    assert only(text, "etc/hostname.carp3").authentication.dialect is Dialect.OPENBSD
    (group,), left = imported(text)
    assert (group.authentication.dialect, left) == (Dialect.COMMON, [(1, "dialect")])


def test_openbsd_demotes_together_without_preemption():
    more = {
        "hostname.carp1": "inet 10.0.0.1/8 vhid 2 advskew 20 pass x",
        "hostname.em0": "inet 192.0.2.2/24",
        "hostname.em1": "up",
    }
    groups, left = imported(files.HOSTNAME_CARP, "hostname.carp0", more=more)
    assert ([(group.sync_group, group.preemption.enabled) for group in groups], left) == (
        [("em0-vhid1", False)] * 2,
        [],
    )


def test_lines_of_openbsd_that_need_attention():
    text = files.HOSTNAME_CARP + "inet 192.0.2.12 255.255.255.0\n!route add default 192.0.2.1\ncarppeer 192.0.2.3\n"
    (group,), left = imported(text, "hostname.carp0")
    assert addresses(group) == {"192.0.2.12", "192.0.2.11", "2001:db8::10"}
    assert (group.peers.addresses, left) == (("192.0.2.3",), [(8, "inet"), (9, "!"), (10, "peer")])
    assert "balancing of OpenBSD" in refusal(
        "inet 192.0.2.10 255.255.255.0 NONE carpnodes 1:0,2:100 balancing ip pass hunter2"
    )


# ---- the firewalls --------------------------------------------------------------------------------------------


def test_a_backup_of_opnsense_is_imported():
    (lan, wan), left = imported(files.OPNSENSE)
    assert (lan.name, lan.vhid, lan.advskew, lan.advertisement_interval_s) == ("lan-vhid1", 1, 20, 2)
    assert (addresses(lan), addresses(wan), left) == ({"192.0.2.10", "192.0.2.11"}, {"198.51.100.10"}, [])
    assert lan.preemption.enabled
    assert lan.sync_group == wan.sync_group != ""
    assert not imported(files.OPNSENSE.replace("<disablepreempt>0", "<disablepreempt>1"))[0][0].preemption.enabled


@pytest.mark.parametrize("parent", ["_vip5f00aa", "lan_vip1", "vip1"])
def test_a_backup_of_pfsense_is_imported(parent):
    group = only(files.PFSENSE.replace("_vip5f00aa", parent))
    assert (addresses(group), group.authentication.key, group.preemption.enabled) == (
        {"192.0.2.10", "192.0.2.11"},
        b"hunter2",
        True,
    )


def test_a_backup_of_the_virtual_ips_alone():
    area = files.PFSENSE[files.PFSENSE.index("<virtualip>") : files.PFSENSE.index("</pfsense>")]
    assert only(area) == only(files.PFSENSE)


@pytest.mark.parametrize(
    "old, new, entry",
    [
        ("<pfsyncinterface/>", "<pfsyncinterface>lan</pfsyncinterface>", (7, "pfsync")),
        ("<peer/>", "<peer>192.0.2.3</peer>", (12, "peer")),
        ("<wan><enable>1</enable>", "<wan>", (15, "interface")),
        ("ipalias", "proxyarp", (9, "vip")),
        ("<vhid>1</vhid></vip>", "<vhid>2</vhid></vip>", (9, "vip")),
        ("<hasync>", "<virtualip_carp_maintenancemode/><hasync>", (7, "virtualip_carp_maintenancemode")),
    ],
)
def test_settings_of_a_firewall_are_listed_with_their_line(old, new, entry):
    assert imported(files.OPNSENSE.replace(old, new))[1] == [entry]


@pytest.mark.parametrize(
    "text, cause",
    [
        (
            '<?xml version="1.0"?>\n<!DOCTYPE a [<!ENTITY b "hunter2">]><pfsense>&b;</pfsense>',
            "file:2: has a DOCTYPE that declares XML entities",
        ),
        ("\n\n<pfsense>hunter2&uuml;</pfsense>", "file:3: has an entity"),
        ("---- BEGIN config.xml ----\nU2FsdGVkX1\n---- END config.xml ----\n", "is an encrypted backup"),
        (files.PFSENSE[:400], "is not valid XML"),
        ("<html><body>Login</body></html>", "no configuration of OPNsense or pfSense"),
        ("<pfsense><virtualip/></pfsense>", "has no VHID of CARP"),
        ("<pfsense>" + "<a>" * 200, "nested more than 100 levels"),
        ('a=1\nifconfig_em0="inet vhid 1 pass hunter2\n', "file:2: has a quote that is never closed"),
        ("a=aaaa\n" + "a=$a$a\n" * 30, "expand to more than 1 MB"),
        ('ifconfig_em0_aliases="' + "inet 10.0.0.1-30/8 " * 400 + '"', "more than 10000 addresses"),
        (ALIAS + "#" * MB, "larger than 1 MB"),
    ],
    ids=lambda value: value[:24],
)
def test_an_error_names_the_cause(text, cause):
    assert cause in refusal(text)


# ---- ucarp ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "text",
    [
        files.UCARP_SCRIPT,
        files.UCARP_UNIT,
        files.DEBIAN,
        files.VIP_COMMON + files.VIP_001 + "ID=1",
        "iface eth0 inet dhcp\n  up ucarp -i eth0 -v 1 -p hunter2 -a 192.0.2.10 -k 0x14 -P",
        "ucarp_enable=YES\nucarp_if=eth0 ucarp_addr=192.0.2.10 ucarp_pass=hunter2 ucarp_advskew=20 ucarp_preempt=YES",
    ],
    ids=["script", "unit", "debian", "variables", "up", "rc.conf"],
)
def test_each_kind_of_ucarp_file_is_imported(text):
    group = only(text)
    assert (group.name, group.advskew, addresses(group), group.authentication.key) == (
        "eth0-vhid1",
        20,
        {"192.0.2.10"},
        b"hunter2",
    )
    assert (group.preemption.enabled, group.mac_address) == (True, MacAddress.INTERFACE)


def test_the_name_of_a_vip_file_is_its_vhid_and_ucarp_reads_it_as_octal():
    more = {"vip-010.conf": files.VIP_001.replace(".10", ".11"), "vip-common.conf": files.VIP_COMMON}
    groups, left = imported(files.VIP_001, "vip-001.conf", more=more)
    assert ([(group.vhid, group.sync_group) for group in groups], left) == ([(1, ""), (8, "")], [(2, "vhid")])
    assert "give that file too" in refusal(files.VIP_001, "vip-001.conf")


def test_the_password_file_of_ucarp_stays_in_use():
    documents, host = convert(
        {"file": "ucarp -v 1 -a 192.0.2.10 --passfile /etc/ucarp/password --upscript=/root/up -r 5"}
    )
    assert 'key_file = "/etc/ucarp/password"' in documents.text
    assert (documents.secrets, {keyword for _, keyword, _ in host.left}) == ({}, {"upscript", "deadratio"})


def test_debian_gives_the_master_the_address_of_another_stanza():
    assert imported(files.DEBIAN.replace("192.0.2.10/32", "192.0.2.11"))[1] == [(11, "address")]
    assert not only(files.DEBIAN.replace("master yes", "master no")).preemption.enabled


# ---- properties -----------------------------------------------------------------------------------------------


@pytest.mark.slow
@QUICK
@given(advskew=st.integers(0, 254))
def test_a_backup_and_the_nodes_never_tie_with_freebsd(advskew):
    text = ALIAS.replace("vhid 1", f"vhid 1 advskew {advskew}")
    sent = min(advskew, 240)
    backup = only(text, joins=True)
    assert sent < backup.advskew < 255
    assert backup.advskew < 240 or sent >= 239, "it takes over from a demoted FreeBSD"
    assert replace(backup, advskew=advskew) == only(text)
    (group,) = read_carp_groups(convert({"file": text}, kubernetes=True)[0].text)
    ranks = rank_members(group.name, ["a", "b", "c"], group.priorities)
    assert len(set(ranks.values())) == 3
    assert min(ranks.values()) > sent


def test_a_tie_that_cannot_be_avoided_is_listed():
    assert imported(files.HOSTNAME_CARP.replace("advskew 20", "advskew 254"), joins=True)[1] == [(2, "advskew")]


@QUICK
@given(
    vhid=st.integers(1, 255),
    advskew=st.integers(0, 254),
    hosts=st.sets(st.integers(1, 254), min_size=1, max_size=5),
    password=st.text("abcXYZ019$`#;&<>|*!=", min_size=1, max_size=30),
    random=st.randoms(use_true_random=False),
)
def test_all_formats_give_the_same_group(vhid, advskew, hosts, password, random):
    first, *others = wanted = [f"192.0.2.{host}" for host in hosts]
    words = [f"vhid {vhid}", f"advskew {advskew}", f"pass {shlex.quote(password)}"]
    random.shuffle(words)
    arguments = " ".join(words)
    rc_conf = f"ifconfig_em0={shlex.quote(f'inet {first}/24 {arguments}')}\n"
    rc_conf += "".join(f'ifconfig_em0_alias{n}="inet vhid {vhid} alias {one}/32"\n' for n, one in enumerate(others))
    hostname = f"inet {first} 255.255.255.0 NONE {arguments}\n" + "".join(
        f"inet alias {one} 255.255.255.255\n" for one in others
    )
    escaped = password.replace("&", "&amp;").replace("<", "&lt;")
    vips = [f"<mode>carp</mode><subnet>{first}</subnet><advskew>{advskew}</advskew><password>{escaped}</password>"]
    vips += [f"<mode>ipalias</mode><subnet>{one}</subnet>" for one in others]
    random.shuffle(vips)
    xml = "".join(f"<vip><interface>lan</interface><vhid>{vhid}</vhid>{vip}</vip>" for vip in vips)
    ucarp = shlex.join(["ucarp", "-v", str(vhid), f"-k{advskew}", "--pass", password, f"--addr={first}"])
    for text in (rc_conf, hostname, f"<opnsense><virtualip>{xml}</virtualip></opnsense>", ucarp):
        (group,), _ = imported(text)
        assert (group.vhid, group.advskew, group.authentication.key) == (vhid, advskew, password.encode()[:19])
        assert addresses(group) == ({first} if text is ucarp else set(wanted))


# ---- the command ----------------------------------------------------------------------------------------------


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "rc.conf").write_text(files.RC_CONF)
    (tmp_path / "sysctl.conf").write_text(files.SYSCTL_CONF)
    umask = os.umask(0)
    yield tmp_path
    os.umask(umask)


def mode(path):
    return path.stat().st_mode & 0o777


def test_the_result_runs_and_its_passwords_are_private(folder, capsys):
    password = folder / "new/em0-vhid1.password"
    password.parent.mkdir()
    password.write_text("older")
    assert main(["import", "rc.conf", "sysctl.conf", "--join", "-o", "new/sidecar.toml"]) == 0
    assert [(group.advskew, group.authentication.key) for group in load("new/sidecar.toml").groups] == [
        (36, b"hunter2")
    ] * 2
    backup = password.with_name("em0-vhid1.password.1.bak")
    assert (mode(password), mode(backup), backup.read_text()) == (0o600, 0o600, "older")
    assert PASSWORD not in "".join(capsys.readouterr()) + (folder / "new/sidecar.toml").read_text()


def test_a_preview_writes_no_file(folder, capsys):
    assert main(["import", "rc.conf"]) == 1
    out, err = capsys.readouterr()
    assert "rc.conf:6: pass: Passwords are never printed" in err
    assert "give its sysctl.conf too" in err
    assert PASSWORD not in out + err
    assert len(list(folder.iterdir())) == 2


def test_carp_groups_and_their_secrets(folder, capsys):
    assert main(["import", "rc.conf", "sysctl.conf", "--kubernetes", "--passwords", "private"]) == 0
    out, err = capsys.readouterr()
    path = folder / "private/carp-passwords.yaml"
    secrets = {
        body["metadata"]["name"]: base64.b64decode(body["data"]["password"])
        for body in yaml.safe_load_all(path.read_text())
    }
    groups = read_carp_groups(out)
    assert [(group.vhid, group.config.sync_group, secrets[group.secret]) for group in groups] == [
        (vhid, "em0-vhid1", b"hunter2") for vhid in (1, 7)
    ]
    assert mode(path) == 0o600
    assert base64.b64encode(b"hunter2").decode() not in out + err


def test_a_large_backup_as_windows_saves_it(folder):
    graphs = f"<rrddata>{'A' * 1000}</rrddata>\n" * 5000
    (folder / "backup").write_text(
        files.PFSENSE.replace("</pfsense>", graphs + "</pfsense>"), encoding="utf-16", newline="\r\n"
    )
    assert (folder / "backup").stat().st_size > 9 * MB
    assert main(["import", "backup", "-o", "sidecar.toml"]) == 0
    assert addresses(load("sidecar.toml").groups[0]) == {"192.0.2.10", "192.0.2.11"}


@pytest.mark.parametrize(
    "words, message",
    [
        (["keepalived.conf", "--join"], "--join: is not for files of keepalived"),
        (["rc.conf", "keepalived.conf"], "keepalived.conf: is a file of keepalived"),
        (["rc.conf", "-i", "a"], "--config-id: is only for files of keepalived"),
        (["letter"], "It is no file of a BSD"),
        (["sysctl.conf"], "has no VHID of CARP"),
        (["rc.conf", "--passwords", "letter"], "cannot be written"),
        (["rc.conf", "missing"], "missing: cannot be read"),
    ],
)
def test_wrong_arguments_of_import_give_an_error_message(words, message, folder, capsys):
    (folder / "keepalived.conf").write_text("vrrp_instance a {\n}\n")
    (folder / "letter").write_text("Dear all\n")
    assert main(["import", *words]) == 2
    out, err = capsys.readouterr()
    assert message in err
    assert not out


@pytest.mark.slow
def test_the_daemon_does_not_load_the_import():
    script = "import sys, carp_sidecar.cli, carp_sidecar.daemon.process; print(*sys.modules)"
    environment = os.environ | {"PYTHONPATH": str(ROOT / "sidecar")}
    loaded = subprocess.run(
        [sys.executable, "-c", script], env=environment, capture_output=True, text=True, timeout=60, check=True
    ).stdout
    assert "carp_sidecar.daemon.daemon" in loaded.split()
    assert not {"carp_sidecar.importer", "pyexpat"} & set(loaded.split())


@pytest.mark.parametrize("password", [b"caf\xe9", b"caf\xc3\xa9", b"\x81\xc3\xa9"])
def test_an_imported_password_has_the_bytes_of_its_source(tmp_path, password):
    source = tmp_path / "rc.conf"
    source.write_bytes(b"# gr\xfc\xdfe\n" + ALIAS.encode().replace(b"hunter2", password))
    main(["import", str(source), "-o", str(tmp_path / "sidecar.toml")])
    assert load(str(tmp_path / "sidecar.toml")).groups[0].authentication.key == password
