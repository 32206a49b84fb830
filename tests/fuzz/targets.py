"""The fuzz targets: one function for each place at which untrusted bytes enter a program.

Each target takes bytes, and raises an exception only if there is a bug. It catches the exceptions that the parser may
raise on purpose, and asserts what the parser promises. Both atheris and hypothesis use these targets.
"""

from collections.abc import Callable, Iterable
from typing import NamedTuple

from fuzz import bsd, clients, documents, processes, wire

Run = Callable[[bytes], None]


class Target(NamedTuple):
    """A fuzz target. ``promise`` describes what it asserts, besides which exceptions may be raised."""

    run: Run
    seeds: Callable[[], Iterable[bytes]]
    promise: str


_CONFIGURATION = "only ConfigError, each problem with its place; written and read again it is equal"
_IMPORT = "import: only ConfigError; what is written can run, and fits the CRD; no message has the password"
_ELECTION = "frame to engine: an unsigned packet changes nothing of the engine"

TARGETS: dict[str, Target] = {
    "frame": Target(wire.frame, wire.frames, "only BadPacket; what is decoded has an address and a MAC"),
    "header": Target(wire.header, wire.payloads, "only BadPacket; decode(encode(x)) is x"),
    "strict": Target(wire.strict, wire.strict_payloads, _ELECTION),
    "repetition": Target(wire.repetition, wire.repetitions, "a settled backup accepts only the genuine next advert"),
    "compatible": Target(wire.compatible, wire.compatible_payloads, _ELECTION),
    "probe": Target(wire.probe, wire.probes, "a request is answered with its own token, everything else with silence"),
    "clients": Target(
        clients.client_stream,
        clients.stream_seeds,
        "only BadStream; nothing opens without the key; records can be used",
    ),
    "client-noise": Target(clients.client_noise, clients.noise_seeds, "only BadStream; only the genuine message opens"),
    "client-reports": Target(clients.client_reports, clients.report_seeds, "no exception; records can be used"),
    "health": Target(wire.health, wire.status_lines, "only BadPacket; the status of an HTTP check is a number"),
    "json": Target(documents.json_configuration, documents.json_seeds, _CONFIGURATION),
    "toml": Target(documents.toml_configuration, documents.toml_seeds, _CONFIGURATION),
    "keepalived": Target(
        documents.keepalived, documents.keepalived_seeds, "import: only NotKeepalived; what is written can run"
    ),
    "rc-conf": Target(bsd.rc_conf, bsd.rc_conf_seeds, _IMPORT),
    "hostname-if": Target(bsd.interface_file, bsd.interface_file_seeds, _IMPORT),
    "config-xml": Target(bsd.firewall, bsd.firewall_seeds, _IMPORT),
    "ucarp": Target(bsd.ucarp, bsd.ucarp_seeds, _IMPORT),
    "carpnode": Target(
        documents.carp_node, documents.carp_node_seeds, "only BadAnswer, BadNode; what is rendered is read or refused"
    ),
    "sealed": Target(documents.sealed, documents.sealed_seeds, "agent: an encrypted key that is none opens nothing"),
    "objects": Target(
        documents.objects, documents.object_seeds, "operator, kubectl carp: only OperatorError; no terminal command"
    ),
    "control": Target(processes.control, processes.control_seeds, "every line is answered with a line of JSON"),
    "http": Target(processes.http, processes.http_seeds, "an answer is HTTP or silence"),
    "state": Target(
        processes.state, processes.state_seeds, "a damaged file never stops a start; what is saved is loaded"
    ),
}


def seeds(name: str) -> list[bytes]:
    """Return valid inputs from which a search starts, so that it gets past the first validation."""
    return list(TARGETS[name].seeds())
