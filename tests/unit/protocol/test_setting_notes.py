"""``check`` and ``import`` name the settings that have no effect, and the groups that cannot start."""

import json

import pytest
import tomli_w

from carp_operator.cli.main import main as kubectl_carp
from carp_sidecar.cli import main
from carp_sidecar.kernel.links import Address, Link, Links

pytestmark = pytest.mark.usefixtures("fake_root")

VIP = "192.0.2.10"
WEB = {"name": "web", "vhid": 1, "addresses": [VIP], "authentication": {"key": "9f" * 32}}
COMPATIBLE = {"authentication": {"mode": "Compatible", "key": "secret"}}
CLOSED = {"node_ports": "Closed"}


@pytest.fixture
def check(tmp_path, capsys, monkeypatch):
    """Runs ``check`` on a host with two NICs, and returns its messages by place."""
    links = Links()
    for index in (0, 1):
        links.put_link(Link(index=2 + index, name=f"eth{index}", mac=f"02:00:00:00:00:0{index}", up=True, running=True))
    links.put_address(Address(index=2, address="192.0.2.1", prefix=24, family=4))
    links.put_address(Address(index=2, address="fe80::2", prefix=64, family=6))
    monkeypatch.setattr("carp_sidecar.check.command.read_links", lambda: links)

    def run(*groups, code=0, **top):
        file = tmp_path / "sidecar.toml"
        file.touch(0o600)
        file.write_text(tomli_w.dumps(top | {"group": [WEB | group for group in groups]}))
        assert main(["check", str(file), "-o", "json"]) == code
        found = json.loads(capsys.readouterr().out)["problems" if code else "notices"]
        return {note["place"].removeprefix("group[0]."): note["message"] for note in found}

    return run


def unicast(peer):
    return {"peers": {"mode": "Unicast", "addresses": [peer]}}


@pytest.mark.parametrize(
    "place, settings, remedy",
    [
        ("node_port_ranges", {"node_port_ranges": ["30000-32767"]}, CLOSED),
        ("service_ports", {"service_ports": [f"{VIP} TCP 30001"]}, CLOSED),
        ("service_ports", CLOSED | {"service_ports": [f"{VIP} TCP 80"]}, {"node_port_ranges": ["1-80"]}),
        ("service_ports", CLOSED | {"service_ports": ["192.0.2.9 TCP 30001"]}, {"addresses": ["192.0.2.9"]}),
        ("preemption.delay", {"preemption": {"delay": "5s"}}, {"preemption": {"delay": "5s", "enabled": True}}),
        ("preemption.enabled", {"priority": 0, "preemption": {"enabled": True}}, {"priority": 1}),
        ("routes", {"priority": 0, "routes": ["default via 192.0.2.254"]}, {"priority": 1}),
        ("detection", COMPATIBLE | {"detection": "Probe", "addresses": [VIP, "fe80::1"]}, {"addresses": [VIP]}),
        ("fence", {"fence": "Auto", "advertisement_interval": "20ms"}, {"advertisement_interval": "50ms"}),
        ("addresses", {"addresses": ["fe80::1"]}, {"interface": "eth0"}),
        ("peers.addresses", unicast(VIP), unicast("192.0.2.2")),
        ("advert_interface", {"interface": "eth0", "advert_interface": "eth0"}, {"advert_interface": "eth1"}),
        ("network", {"network": {"subnets": ["fd00::/64"]}}, {"addresses": [VIP, "fd00::1"]}),
        ("interface", {"addresses": ["198.51.100.10/30"]}, {"interface": "eth1"}),
        ("advert_interface", {"advert_interface": "eth9"}, {"advert_interface": "eth1"}),
        ("peers", unicast("fd00::2"), unicast("192.0.2.2")),
        ("routes[0]", {"routes": ["10.0.0.0/8 dev eth9"]}, {"routes": ["10.0.0.0/8 dev eth1"]}),
    ],
)
def test_a_setting_of_a_group_has_a_note_until_it_can_work(check, place, settings, remedy):
    assert place in check(settings)
    assert check(settings | remedy) == {}


@pytest.mark.parametrize(
    "place, settings",
    [
        (".restart_grace", {"exec": {"command": ["/bin/true"]}, "restart_grace": "30s"}),
        (".restart_grace", {"ping": {"host": "192.0.2.254"}, "restart_grace": "30s"}),
        (".timeout", {"link": {"interface": "eth1"}, "timeout": "5s"}),
        ("", {"link": {"interface": "eth9"}}),
        (".tcp_socket.host", {"tcp_socket": {"host": VIP, "port": 80}}),
        (".ping.host", {"ping": {"host": VIP}}),
        (".http_get.host", {"http_get": {"host": "$(NODE_IP)", "port": 80}}),
        (".http_get.server_name", {"http_get": {"server_name": "shop", "port": 80}}),
        (".http_get.statuses", {"http_get": {"statuses": [100], "port": 80}}),
        (".http_get.headers", {"http_get": {"headers": [{"name": "Content-Length", "value": "5"}], "port": 80}}),
    ],
)
def test_a_setting_of_a_health_check_that_cannot_work_has_a_note(check, place, settings):
    assert f"health_checks[0]{place}" in check({"health_checks": [{"name": "web", **settings}]})


def test_a_health_check_whose_settings_all_work_has_no_note(check):
    request = {"host": "db", "port": 443, "scheme": "HTTPS", "server_name": "shop", "statuses": [101, 200]}
    request["headers"] = [{"name": "Content-Length", "value": "0"}]
    assert check({"health_checks": [{"name": "a", "http_get": request, "timeout": "5s", "restart_grace": "9s"}]}) == {}


def test_settings_that_need_the_probe_port_or_a_password_have_notes_without_it(check, tmp_path):
    settings = {"reset_after": "5s", "mac_address": "Auto"}
    assert check(settings) == check({"reset_after": "Never"}, probe_port=0) == {}
    assert check(settings, probe_port=0).keys() == settings.keys()
    assert check({}, metrics_address="127.0.0.1:9112").keys() == {"metrics_address"}
    (tmp_path / "none").touch(0o600)
    (tmp_path / "none").write_bytes(b"\0\n")
    assert "reset_after" in check(settings | {"authentication": {"mode": "Compatible", "key_file": "none"}})


def test_notes_about_a_sync_group_and_a_vhid_consider_the_other_groups(check):
    other = {"name": "db", "addresses": ["192.0.2.11"]}
    assert check({"sync_group": "a"}, other).keys() == {"sync_group", "group[1].vhid"}
    assert check({"sync_group": "a"}, other | {"sync_group": "a", "vhid": 2}) == {}


def test_the_errors_about_a_misplaced_key_and_a_wrong_item_say_what_to_do(check):
    assert check({"probe_port": 1, "key_file": "k", "node_port_ranges": [8443]}, reset_after="5s", code=2) == {
        "reset_after": "unknown key; it belongs directly below [[group]]",
        "probe_port": "unknown key; it belongs above the first [[group]]",
        "key_file": "unknown key; it belongs in authentication",
        "node_port_ranges": "has an item that is a number; write each as text in quotes",
    }


def import_files(folder, files):
    for name, text in files.items():
        (folder / name).write_text(text)
    return main(["import", *(str(folder / name) for name in files), "-o", str(folder / "sidecar.toml")])


FIREWALL = f"""<opnsense><interfaces><wan><enable>1</enable><if>em0</if><ipaddr>OWN</ipaddr></wan></interfaces>
<virtualip><vip><mode>carp</mode><interface>wan</interface><vhid>2</vhid><advskew>0</advskew><advbase>1</advbase>
<password>x</password><subnet>{VIP}</subnet><subnet_bits>30</subnet_bits></vip></virtualip></opnsense>"""
CARP0 = f"inet {VIP} netmask 255.255.255.252 vhid 2 carpdev em0 pass x\n"


@pytest.mark.parametrize(
    "files, none, dynamic",
    [
        ({"rc.conf": f'ifconfig_em0="OWN"\nifconfig_em0_alias0="inet vhid 2 pass x alias {VIP}/30"\n'}, "up", "DHCP"),
        ({"hostname.em0": "OWN\n", "hostname.carp0": CARP0}, "up", "dhcp"),
        ({"hostname.em0": "OWN\n", "hostname.carp0": CARP0}, "inet6 autoconf", "inet autoconf"),
        ({"ifconfig.em0": "up\nOWN\n", "ifconfig.carp0": CARP0}, "", "!dhcpcd em0"),
        ({"config.xml": FIREWALL}, "", "dhcp"),
    ],
)
def test_import_asks_for_the_interface_if_the_nic_has_no_address(tmp_path, capsys, files, none, dynamic):
    assert import_files(tmp_path, {name: text.replace("OWN", dynamic) for name, text in files.items()}) == 0
    assert import_files(tmp_path, {name: text.replace("OWN", none) for name, text in files.items()}) == 1
    assert "set `interface`" in capsys.readouterr().err


@pytest.mark.parametrize("method, is_named", [("manual", True), ("dhcp", False)])
def test_import_asks_for_the_interface_of_a_manual_stanza(tmp_path, capsys, method, is_named):
    stanza = f"iface eth1 inet {method}\n ucarp-vid 2\n ucarp-vip {VIP}\n ucarp-password x\n"
    import_files(tmp_path, {"interfaces": stanza})
    assert ("set `interface`" in capsys.readouterr().err) == is_named


def test_import_names_password_files_that_the_service_cannot_use(tmp_path, capsys):
    public = tmp_path / "public"
    public.touch()
    public.chmod(0o644)
    for file, said in (("/root/password", "the systemd unit hides /root"), (public, "chmod 600")):
        command = f"ucarp -i eth0 -s 192.0.2.1 -v 2 -a {VIP} --passfile={file}\n"
        assert import_files(tmp_path, {"start.sh": command}) == 0
        assert said in capsys.readouterr().err


def test_import_names_a_setting_that_cannot_work(tmp_path, capsys):
    import_files(tmp_path, {"hostname.carp0": CARP0.replace("pass", f"carppeer {VIP} pass")})
    assert "em0-vhid2: peers.addresses: has a virtual IP" in capsys.readouterr().err


def test_import_only_notes_a_nic_whose_own_configuration_is_not_among_the_files(tmp_path, capsys):
    assert import_files(tmp_path, {"hostname.carp0": CARP0}) == 0
    assert "no own address on the interface of VHID 2" in capsys.readouterr().err


def test_render_names_a_setting_without_effect_once(tmp_path, capsys):
    spec = {"vhid": 1, "addresses": [VIP], "preemption": {"delay": "5s"}}
    manifest = {"apiVersion": "kubecarp.io/v1alpha1", "kind": "CarpGroup", "metadata": {"name": "web"}, "spec": spec}
    (tmp_path / "web.yaml").write_text(json.dumps(manifest))
    nodes = ["--node", "a=192.0.2.1/24@eth0", "--node", "b=192.0.2.2/24@eth0"]
    assert kubectl_carp(["render", "-f", str(tmp_path / "web.yaml"), *nodes, "-o", str(tmp_path / "out")]) == 0
    assert capsys.readouterr().err.count("web: preemption.delay") == 1


@pytest.mark.parametrize(
    "other, words",
    [
        ({"hook": ["/bin/true"]}, "with a hook"),
        ({"routes": ["default via 192.0.2.254"], "reset_after": "3s"}, "with routes"),
        ({"rules": ["from 192.0.2.10 table 7"]}, "with routes"),
        ({"network": {"subnets": ["192.0.2.0/24"]}}, "with routes"),
        ({"sync_group": "both"}, "in a sync group"),
        (COMPATIBLE, "in Compatible mode"),
        ({"reset_after": "Never"}, "are never reset"),
        ({"reset_after": "1900ms"}, "after less than 2s"),
    ],
)
def test_draining_has_a_note_where_it_does_not_apply(check, other, words):
    assert words in check({"drain_for": "1m"} | other)["drain_for"]
    assert "drain_for" not in check(other)


def test_draining_needs_the_probe_port(check):
    assert check({"drain_for": "1m", "reset_after": "2s"}) == {}
    assert "probe_port = 0" in check({"drain_for": "1m"}, probe_port=0)["drain_for"]
