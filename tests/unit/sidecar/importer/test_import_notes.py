"""``carp-sidecar import`` reads what newer versions of keepalived do, and says what it has decided for the user."""

import pytest

from carp_sidecar.cli import main
from carp_sidecar.importer.keepalived.expansion import NotKeepalived
from unit.sidecar.importer.translation import INSTANCE, translate


def printed(tmp_path, capsys, name, text):
    (tmp_path / name).write_text(text)
    main(["import", str(tmp_path / name), "-o", str(tmp_path / "sidecar.toml")])
    return " ".join("".join(capsys.readouterr()).split())


def test_a_number_may_begin_with_its_point():
    (group,), left = translate(f"{INSTANCE}version 3\nadvert_int .1\n}}")
    assert (group["advertisement_interval"], left) == ("100ms", [])


@pytest.mark.parametrize("line", ["priority ${_ENV RANK}", 'notify "/bin/${_ENV RANK}"', "notify /bin/${_ENV RANK}"])
def test_a_variable_of_the_environment_gets_one_warning_and_the_rest_is_imported(tmp_path, capsys, line):
    text = printed(tmp_path, capsys, "keepalived.conf", f"{INSTANCE}{line}\n}}")
    assert (text.count("keepalived.conf:5:"), text.count("replace ${_ENV RANK} with the value of RANK")) == (1, 1)
    assert "[[group]]" in (tmp_path / "sidecar.toml").read_text()


def test_a_variable_of_the_environment_in_an_include_is_explained():
    with pytest.raises(NotKeepalived, match=r"keepalived.conf:5: .* replace \$\{_ENV RANK\} with the value of RANK"):
        translate(f"{INSTANCE}include ${{_ENV RANK}}/*.conf\n}}")


@pytest.mark.parametrize(
    "block", ["authentication {\nauth_pass ${_ENV PASSWORD}\n}", "auth_hmac {\nkey 1 file:${_ENV FOLDER}/key\n}"]
)
def test_a_secret_may_come_from_the_environment(block):
    assert translate(f"{INSTANCE}{block}\n}}") == translate(f"{INSTANCE}}}")


@pytest.mark.parametrize("statement", ["router_id ${_ENV HOSTNAME}", "notification_email {\n${_ENV MAIL}\n}"])
def test_a_variable_in_a_statement_that_is_not_needed_does_not_stop_the_import(statement):
    text = f"{INSTANCE}}}\n"
    assert translate(f"{text}global_defs {{\n{statement}\n}}") == translate(text)


@pytest.mark.parametrize(
    "rest",
    [
        "authentication { auth_type PASS auth_pass ${_ENV PASSWORD} }\n}",
        "smtp_alert ${_ENV ALERT}\n}",
        "lvs_sync_daemon_interface ${_ENV LINK}\n}",
        "}\nvrrp_script unused {\nscript ${_ENV CHECK}\n}",
    ],
)
def test_a_variable_that_has_no_effect_gets_no_warning(rest):
    assert translate(f"{INSTANCE}{rest}") == translate(f"{INSTANCE}}}")


def test_a_check_that_becomes_critical_is_named(tmp_path, capsys):
    text = f"vrrp_script one {{\nscript /bin/true\nweight 20\n}}\n{INSTANCE}track_script {{ one }}\n}}"
    assert "The check one is marked as critical" in printed(tmp_path, capsys, "keepalived.conf", text)


def test_the_import_of_a_bsd_says_what_its_virtual_mac_means_for_a_firewall(tmp_path, capsys):
    text = 'ifconfig_vmx0_alias0="inet vhid 1 pass example alias 192.0.2.10/32"\n'
    assert "devices named carp*" in printed(tmp_path, capsys, "rc.conf", text)
