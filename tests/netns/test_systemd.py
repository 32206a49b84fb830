"""The unit of examples/systemd under a real systemd."""

import os

import pytest

from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.pair_programs import WEB
from lab.hosts.sidecar import VIP4, Sidecar, group
from lab.hosts.systemd import NAME, Systemd
from lab.traffic.answering import serve
from lab.traffic.connections import NewConnections, OpenConnections
from lab.traffic.prober import Prober

pytestmark = pytest.mark.needs("netns", "machines", "/usr/lib/systemd/systemd")


@pytest.mark.timing
@pytest.mark.acceptance
def test_clients_notice_neither_a_killed_process_nor_a_stop(lab: Lab) -> None:
    one, other = Sidecar(lab, lab["a"], [group()]), Sidecar(lab, lab["b"], [group(advskew=100)])
    text = one.config_path.read_text().replace(str(one.key_file), "/etc/kubecarp/key")
    one.config_path.write_text(text[text.index("[[group]]") :])  # and the default paths, which the unit prepares

    def serves() -> None:
        """The host with systemd is master again."""
        if other.state == "MASTER":
            other.request("handover", group="web")
        wait_until(lambda: lab["a"].held_addresses(VIP4), 30, "it is master")
        other.wait_for(lambda group: group["state"] == "BACKUP" and group["master"], "hears it")

    with Systemd.with_sources(lab["a"], one.directory) as systemd:
        systemd.run("systemctl", "start", NAME)
        wait_until(lambda: lab["a"].held_addresses(VIP4), 30, "it is master")
        other.start()
        with Prober(lab.client, VIP4) as prober:
            prober.wait_answering()
            main = systemd.show("MainPID")
            serves()
            systemd.run("pkill", "--signal=KILL", f"--parent={main}")
            other.wait_state("MASTER")
            wait_until(
                lambda: "BACKUP" in systemd.run("sh", "-c", "carp-sidecar status || true"),
                10,
                "the guardian has started it again",
            )
            systemd.run("systemctl", "reload", NAME)
            assert (systemd.show("MainPID"), systemd.show("NRestarts")) == (main, "0")

            serves()
            systemd.run("systemctl", "kill", "--signal=KILL", "--kill-who=main", NAME)
            other.wait_state("MASTER")
            wait_until(
                lambda: "BACKUP" in systemd.run("sh", "-c", "carp-sidecar status || true"),
                10,
                "systemd has started it again",
            )
            assert systemd.show("NRestarts") == "1"

            serves()
            systemd.run("systemctl", "stop", NAME)
            other.wait_state("MASTER")
            assert (systemd.show("ActiveState"), systemd.show("Result")) == ("inactive", "success")
            assert lab["a"].held_addresses() == []
            result = prober.stop()
    assert result.lost == 0, result.outages


@pytest.mark.slow
def test_check_passes_only_if_the_service_starts(lab: Lab) -> None:
    """The key was copied with an ordinary account and moved with sudo, so it belongs to that account."""
    one = Sidecar(lab, lab["a"], [group()])
    text = one.config_path.read_text().replace(str(one.key_file), "/etc/kubecarp/key")
    one.config_path.write_text(text[text.index("[[group]]") :])
    os.chown(one.key_file, 1000, 1000)
    with Systemd.with_sources(lab["a"], one.directory) as systemd:
        said = systemd.run("sh", "-c", "carp-sidecar check || echo exit code $?")
        assert said.endswith("exit code 2"), said
        systemd.run("sh", "-c", said.partition("run: ")[2].splitlines()[0])
        systemd.run("sh", "-c", f"carp-sidecar check && systemctl start {NAME}")
        wait_until(lambda: lab["a"].held_addresses(VIP4), 30, "it is master")


@pytest.mark.acceptance
def test_check_knows_what_a_stricter_drop_in_forbids(lab: Lab) -> None:
    one = Sidecar(lab, lab["a"], [group()])
    text = one.config_path.read_text().replace(str(one.key_file), "/etc/kubecarp/key")
    one.config_path.write_text('state_dir = "/var/lib/carp"\n' + text[text.index("[[group]]") :])
    add_setting = (
        f'printf "[Service]\\n$0\\n" >>/usr/lib/systemd/system/{NAME}.service.d/strict.conf; systemctl daemon-reload'
    )
    with Systemd.with_sources(lab["a"], one.directory) as systemd:
        systemd.run("sh", "-ec", add_setting, "ProtectSystem=strict")
        said = systemd.run("sh", "-c", "carp-sidecar check || echo exit code $?")
        assert "makes / read-only" in said
        assert said.endswith("exit code 2"), said
        systemd.run("sh", "-ec", add_setting, "ReadWritePaths=/var/lib")
        systemd.run("sh", "-c", f"carp-sidecar check && systemctl start {NAME}")
        wait_until(lambda: lab["a"].held_addresses(VIP4), 30, "it is master")


@pytest.mark.acceptance
def test_the_hook_of_the_manual_starts_and_stops_a_service(lab):
    """The unit leaves a hook few capabilities and system calls, and systemctl has to work with them."""
    script = code_blocks("docs/how-to/hosts.md", "Run a script after a failover")[1]
    one = Sidecar(lab, lab["a"], [group(hook=["/bin/sh", "/etc/kubecarp/address-moved"])])
    text = one.config_path.read_text().replace(str(one.key_file), "/etc/kubecarp/key")
    one.config_path.write_text(text[text.index("[[group]]") :])
    (one.directory / "address-moved").write_text(script)
    (one.directory / "report-generator.service").write_text("[Service]\nExecStart=/bin/sleep infinity\n")

    with Systemd.with_sources(lab["a"], one.directory) as systemd:

        def state():
            return systemd.run("systemctl", "show", "--value", "--property=ActiveState", "report-generator")

        systemd.run("systemctl", "link", "/etc/kubecarp/report-generator.service")
        systemd.run("systemctl", "start", NAME)
        wait_until(lambda: state() == "active", 30, "the master runs the service")
        systemd.run("systemctl", "stop", NAME)
        wait_until(lambda: state() == "inactive", 10, "the service has stopped")


@pytest.mark.slow
def test_a_restart_of_the_service_on_a_primary_interrupts_nothing_and_a_stop_gives_the_address_up(lab):
    check = {"name": "leader", "exec": {"command": ["true"]}, "role": "Primary"}
    one = Sidecar(lab, lab["a"], [WEB | {"health_checks": [check]}])
    text = one.config_path.read_text().replace(str(one.key_file), "/etc/kubecarp/key")
    one.config_path.write_text(text[text.index("[[group]]") :])
    Sidecar(lab, lab["b"], [WEB | {"health_checks": [check | {"exec": {"command": ["sh", "-c", "exit 100"]}}]}]).start()
    serve(lab, lab["a"])
    with Systemd.with_sources(lab["a"], one.directory) as systemd, OpenConnections(lab.client.namespace) as older:
        systemd.run("systemctl", "start", NAME)
        wait_until(lambda: lab["a"].held_addresses(VIP4), 30, "it is master")
        older.open(VIP4, 3)
        with NewConnections(lab.client.namespace, VIP4) as newer:
            systemd.run("systemctl", "restart", NAME)
            wait_until(lambda: "MASTER" in systemd.run("sh", "-c", "carp-sidecar status || true"), 30, "it is back")
        assert older.lost() == []
        assert [call for call in newer.calls if not call.answered] == []
        systemd.run("systemctl", "stop", NAME)
        assert lab["a"].held_addresses() == []
