"""``import`` reads the files of ucarp as systemd and Debian's ifupdown do, and reports what cannot work."""

import pytest

from carp_protocol.errors import ConfigError
from carp_sidecar.cli import main
from carp_sidecar.importer.bsd.command import convert
from lab.fakes.bsd_files import read_groups

STANZA = "iface eth0 inet static\n address 192.0.2.2\n netmask 255.255.255.0\n ucarp-vid 1\n ucarp-vip 192.0.2.10\n"
DEBIAN = STANZA + " ucarp-password secret\n"
UCARP = "/usr/sbin/ucarp -i eth0 -s 192.0.2.2 -v 1 -a 192.0.2.10"
UNIT = f"[Service]\nExecStart={UCARP} "


def settings(texts):
    """Password, advskew and preemption of the only group, which has to be translated completely."""
    documents, host = convert(texts)
    assert not host.left
    (group,) = read_groups(documents)
    return group.authentication.key.decode(), group.advskew, group.preemption.enabled


def report(texts):
    try:
        _, host = convert(texts)
    except ConfigError as error:
        return str(error)
    return "\n".join(f"{line.place}: {keyword}: {why}" for line, keyword, why in host.left)


@pytest.mark.parametrize(
    "text, expected",
    [
        (STANZA + " ucarp-password secret # on both\n", ("secret", 0, False)),
        (STANZA + ' ucarp-password "two words"\n', ('"two', 0, False)),
        (STANZA + " ucarp-password a#b\n", ("a#b", 0, False)),
        (DEBIAN + " ucarp-advskew 10 # the backup\n", ("secret", 10, False)),
        (DEBIAN + " ucarp-advskew 10 -P\n", ("secret", 10, True)),
        (DEBIAN + " ucarp-advskew 10\n ucarp-advskew 20\n", ("secret", 10, False)),
        (DEBIAN + " ucarp-master no # yes on the other\n", ("secret", 0, False)),
        (DEBIAN + " ucarp-master No\n", ("secret", 0, True)),
        (
            "iface base inet static\n ucarp-advskew 5\n" + DEBIAN.replace("static", "static inherits base"),
            ("secret", 5, False),
        ),
    ],
)
def test_debian_passes_each_value_without_quotes(text, expected):
    assert settings({"interfaces": text}) == expected


def test_the_address_has_the_netmask_of_the_stanza_that_the_master_brings_up():
    documents, _ = convert(
        {"interfaces": DEBIAN + "iface eth0:ucarp inet static\n address 192.0.2.10\n netmask 255.255.255.0\n"}
    )
    assert 'addresses = ["192.0.2.10/24"]' in documents.text


@pytest.mark.parametrize(
    "rest, expected",
    [
        ("--pass=salt&pepper --advskew=50 --preempt", ("salt&pepper", 50, True)),
        ("-p a;b|c>d(`e -P", ("a;b|c>d(`e", 0, True)),
        ("-p #1 -P", ("#1", 0, True)),
        ("--pass=100%%sure", ("100%sure", 0, False)),
        ("--pass=a$$b$c", ("a$b$c", 0, False)),
        (r"""--pass='a\x41 "b\sc'""", ('aA "b c', 0, False)),
        (r"-p a\qb", (r"a\qb", 0, False)),
        ("-p secret \\\n# -k 10 \\\n ; -k 20\n -k 50 -P", ("secret", 50, True)),
        ("-p secret\\\n-P", ("secret", 0, True)),
        ("-p secret ; /bin/true -P", ("secret", 0, False)),
        ("-p ${KEY} $MORE\nEnvironment='KEY=a $b' \"MORE=-k '5' -P\"", ("a $b", 5, True)),
        ("-p ${KEY}\nEnvironment=KEY=old\nEnvironment = KEY=50%%\n[Install]\nEnvironment=KEY=no", ("50%", 0, False)),
        (f"-p old\nExecStart=\nExecStart=:{UCARP} -p $$new", ("$$new", 0, False)),
        (f"-p secret\nExecStop=/usr/bin/pkill -f {UCARP}", ("secret", 0, False)),
        (
            f"-p old\nExecStart=\nEnvironment=KEY=new\nExecStart=/bin/sh -c 'exec {UCARP} -p $KEY -P # -k 5'",
            ("new", 0, True),
        ),
    ],
)
def test_a_unit_is_not_a_shell_script(rest, expected):
    assert settings({"ucarp.service": UNIT + rest + "\n"}) == expected


def test_a_drop_in_changes_its_unit():
    unit = UNIT + "-p secret -k ${SKEW}\nEnvironment=SKEW=0\n"
    assert settings({"override.conf": "[Service]\nEnvironment=SKEW=50\n", "ucarp.service": unit}) == (
        "secret",
        50,
        False,
    )


@pytest.mark.parametrize("name", ["ucarp", "renamed.env"])
@pytest.mark.parametrize(
    "written, password",
    [
        ("it's$HOME", "it's$HOME"),
        ("a b # c ", "a b # c"),
        ('"a\\"$b\\c"', 'a"$b\\c'),
        ("'a b'", "a b"),
        ("a\\\nb", "ab"),
    ],
)
def test_an_environment_file_is_not_a_shell_script(name, written, password):
    unit = UNIT + "-p ${PASSWORD} $MORE\nEnvironmentFile=-/etc/default/ucarp\nEnvironment=MORE=\n"
    texts = {"ucarp.service": unit, name: f"# on both\nPASSWORD={written}\nMORE=-k 5 -P\n"}
    assert settings(texts) == (password, 5, True)


@pytest.mark.parametrize(
    "text, words",
    [
        (DEBIAN + " ucarp-preempt yes\n", "file:7: ucarp-preempt: Debian's script ignores"),
        (DEBIAN + " ucarp-advskew 10 --frobnicate\n", "no option of ucarp"),
        (DEBIAN.replace(" address 192.0.2.2\n", ""), "has no `address`"),
        (DEBIAN.replace("192.0.2.10", "198.51.100.10"), "no address of its own in the subnet"),
        (DEBIAN.replace("192.0.2.10", "192.0.2.2"), "192.0.2.2 is that host's own address"),
        (DEBIAN.replace("192.0.2.10", "192.0.2.255"), "broadcast address"),
        (DEBIAN.replace("static", "static inherits elsewhere"), "file:1: inherits"),
        ("ucarp -s 192.0.2.2 -a 192.0.2.2 -v 1 -p secret", "192.0.2.2 is that host's own address"),
        (
            'ifconfig_em0="inet 192.0.2.2/24"\nifconfig_em0_alias0="inet vhid 1 pass secret alias 192.0.2.2/32"',
            "own address",
        ),
        ('ID=1\nVIP_ADDRESS=192.0.2.10\nPASSWORD="two words"\n', "first word"),
        ('ID=1\nVIP_ADDRESS=192.0.2.10\nPASSWORD=secret\n[ -e /a ] && OPTIONS="-k 5"\n', "a condition"),
        (UNIT + "-p 100%sure", "file:2: pass: It depends on"),
        (UNIT + "-p ${KEY}", "file:2: pass: It depends on"),
        (
            UNIT + "-p secret -k ${SKEW}\nEnvironment=SKEW=1\nEnvironmentFile=/etc/default/ucarp",
            "file:4: EnvironmentFile",
        ),
        (UNIT + "-p secret \\ \n -P", "file:3: line: systemd ignores"),
        (UNIT + "-p secret\nNetworkNamespacePath=/run/netns/a", "file:3: NetworkNamespacePath"),
        (UNIT + "-p 'secret", "file:2: has a quote that is never closed"),
    ],
)
def test_the_report_names_what_will_not_work_as_before(text, words):
    assert words in report({"file": text})


KEEPALIVED = (
    "vrrp_instance web {\n interface eth0\n virtual_router_id 1\n virtual_ipaddress {\n 192.0.2.10\n }\n %s\n}\n"
)


@pytest.mark.parametrize(
    "text, options, has_tie",
    [
        (DEBIAN, [], True),
        (DEBIAN, ["--join"], False),
        (DEBIAN + " ucarp-advskew 10\n", [], False),
        (KEEPALIVED % "", [], True),
        (KEEPALIVED % "priority 100", [], False),
        (KEEPALIVED % "state MASTER", [], False),
    ],
)
def test_a_likely_tie_gets_a_note_and_is_no_error(tmp_path, capsys, text, options, has_tie):
    (tmp_path / "file").write_text(text)
    assert main(["import", str(tmp_path / "file"), "-o", str(tmp_path / "sidecar.toml"), *options]) == 0
    assert ("If another member has the same" in capsys.readouterr().err) is has_tie


@pytest.mark.parametrize(
    "statements, words",
    [
        ("unicast_src_ip 192.0.2.2\n unicast_peer {\n 192.0.2.2\n }", "The only peer is this host"),
        ("unicast_src_ip 192.0.2.10", "192.0.2.10 is a virtual address"),
        ("unicast_peer {\n 192.0.2.10\n }", "192.0.2.10 is a virtual address"),
    ],
)
def test_members_of_keepalived_that_cannot_reach_each_other_are_listed(tmp_path, capsys, statements, words):
    (tmp_path / "file").write_text(KEEPALIVED % statements)
    assert main(["import", str(tmp_path / "file")]) == 1
    assert words in capsys.readouterr().err


def test_a_shell_may_have_options_before_its_script():
    assert settings({"ucarp.service": f"[Service]\nExecStart=/bin/sh -e -c 'exec {UCARP} -p secret -k 7'\n"}) == (
        "secret",
        7,
        False,
    )


def test_a_file_that_the_unit_does_not_use_keeps_its_own_group():
    unit = UNIT + "-p secret\nEnvironmentFile=-/etc/default/ucarp\n"
    other = "BIND_INTERFACE=eth0\nSOURCE_ADDRESS=192.0.2.2\nPASSWORD=other\nVIP_ADDRESS=192.0.2.11\n"
    documents, _ = convert({"ucarp.service": unit, "vip-002.conf": other})
    assert sorted(group.vhid for group in read_groups(documents)) == [1, 2]


def test_a_drop_in_of_one_of_two_units_needs_its_folder():
    texts = {
        "a.service": UNIT + "-p secret\n",
        "b.service": UNIT + "-p secret -v 2\n",
        "override.conf": "[Service]\nExecStart=\n",
    }
    assert "override.conf: this drop-in could belong to several of the units" in report(texts)
