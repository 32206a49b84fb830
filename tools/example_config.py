"""Writes examples/sidecar.toml, which shows every key with its description."""

import json
import textwrap
from collections.abc import Iterator

from carp_protocol.settings.kinds import Setting, Table
from carp_protocol.settings.table import GROUP, HEALTH_CHECK
from tools.settings import PROCESS, default_value, description, flattened

_HEAD = """\
# Copy this file to /etc/kubecarp/sidecar.toml on each host, and put in your own address and VHID.
# Create the key on one host, and copy it to the others:
#   (umask 077; set -C; carp-sidecar key > /etc/kubecarp/key)
#
# The optional keys are commented out, and show their default or an example.
# `carp-sidecar check` validates your changes. See also `man 5 sidecar.toml`.
"""
_CHECK_HEAD = """\
# Repeat this table for each health check. A check needs a name and exactly one of the actions
# http_get, tcp_socket, dns, ping, link and exec.
#[[group.health_checks]]
"""
_REQUIRED = {
    "name": '"web"',
    "vhid": "200",
    "addresses": '["192.0.2.10"]',
    "authentication.key_file": '"/etc/kubecarp/key"',
}
_EXAMPLES = _REQUIRED | {
    "node": '"lb-1"',
    "interface": '"eth0"',
    "interface_pattern": '"^en"',
    "priority": "255",
    "advertisement_interval": '"1s"',
    "authentication.key": '"YOUR-KEY"',
    "authentication.accept_key_files": '["/etc/kubecarp/key.new"]',
    "authentication.accept_keys": '["YOUR-KEY"]',
    "peers.addresses": '["192.0.2.12"]',
    "required_checks": "1",
    "sync_group": '"gateway"',
    "network.subnets": '["192.0.2.0/24"]',
    "network.routes": '["default via 192.0.2.1"]',
    "routes": '["192.0.2.0/24 src 192.0.2.10"]',
    "rules": '["from 192.0.2.10 table 100"]',
    "advert_interface": '"eth1"',
    "detection": '"Probe"',
    "node_port_ranges": '["30000-32767"]',
    "service_ports": '["192.0.2.10 TCP 32400"]',
    "reset_after": '"3s"',
    "drain_for": '"5m"',
    "hook": '["/usr/local/bin/address-moved"]',
    "prepare": '["/usr/local/bin/start-application"]',
    "version": '"1"',
    "period": '"1s"',
    "failure_threshold": "3",
    "role": '"Primary"',
    "http_get.port": "80",
    "http_get.server_name": '"www.example.com"',
    "http_get.statuses": "[200, 401]",
    "http_get.headers": '[{ name = "Host", value = "www.example.com" }]',
    "tcp_socket.port": "5432",
    "dns.name": '"example.com"',
    "dns.response_codes": '["NOERROR", "NXDOMAIN"]',
    "at_virtual_ip": "true",
    "udp_reply_ports": "[1812]",
    "ping.host": '"192.0.2.1"',
    "ping.interface": '"eth0"',
    "link.interface": '"eth1"',
    "exec.command": '["/usr/bin/pg_isready", "-q"]',
    "exec.user": '"postgres"',
}
"""TOML values for the keys whose default is missing or cannot be written."""


def example_config() -> str:
    """Return a configuration of one group, in which all optional keys are comments."""
    paragraphs = [_HEAD, *_paragraphs(PROCESS)]
    paragraphs += ["# Repeat this table for each group.\n[[group]]\n", *_paragraphs(GROUP)]
    paragraphs += [_CHECK_HEAD, *_paragraphs(HEALTH_CHECK)]
    return "\n".join(paragraphs)


def example_line(key: str, table: Table, setting: Setting) -> str:
    """Return a line of TOML that sets the key to an example, or else to its default."""
    if key in _EXAMPLES:
        return f"{key} = {_EXAMPLES[key]}"
    default = default_value(table, setting)
    if default is None:
        raise LookupError(f"{key} has no default; add an example to {__file__}")
    return f"{key} = {json.dumps(default)}"


def _paragraphs(section: Table) -> Iterator[str]:
    for key, table, setting in flattened(section):
        if key == "health_checks":
            continue
        text = description(table, setting)
        if isinstance(setting.kind, Table):
            yield _comment(f"{key}: {text}")
            continue
        prefix = "" if section is GROUP and key in _REQUIRED else "#"
        yield f"{_comment(text)}{prefix}{example_line(key, table, setting)}\n"


def _comment(text: str) -> str:
    return textwrap.indent(textwrap.fill(text, 98), "# ") + "\n"
