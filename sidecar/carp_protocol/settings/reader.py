"""Validates a parsed TOML or JSON document, and builds a ``SidecarConfig`` from it.

All errors are collected, each with its place in the document. ``table.py`` describes the
individual settings, and this module adds the rules that involve several of them. It reads no files:
the caller supplies the content of key files through ``load_key``.
"""

import base64
import binascii
import contextlib
import math
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import cache
from ipaddress import (
    IPv4Address,
    IPv4Interface,
    IPv6Address,
    IPv6Interface,
    ip_address,
    ip_interface,
)
from typing import Any, TypeVar

from carp_protocol.errors import ConfigError
from carp_protocol.packets.auth import PASSWORD_LENGTH, STRICT_KEY_LENGTH
from carp_protocol.settings.config import (
    DEFAULT_DETECTION,
    DEFAULT_INTERVAL_S,
    DNS_RESPONSE_CODES,
    PATIENT_INTERVAL_S,
    SHORTEST_FENCED_S,
    STATIC_STATE_DIR,
    Action,
    Authentication,
    Detection,
    Dialect,
    Dns,
    Fence,
    GroupConfig,
    HealthCheck,
    HttpGet,
    Mode,
    Network,
    PeerMode,
    Peers,
    Role,
    SidecarConfig,
    TcpSocket,
    default_failure_threshold,
    default_period_s,
    implied_role,
)
from carp_protocol.settings.document import Fields, Problems
from carp_protocol.settings.durations import parse_duration_s
from carp_protocol.settings.host_port import parse_host_port
from carp_protocol.settings.kinds import (
    Choice,
    Duration,
    Flag,
    Kind,
    ListOf,
    Number,
    Setting,
    Table,
    Text,
)
from carp_protocol.settings.ports import DEFAULT_NODE_PORTS, parse_port_range, parse_service_ports
from carp_protocol.settings.routes import parse_reply_route, parse_route, parse_rule, parse_subnet
from carp_protocol.settings.table import (
    ACTIONS,
    AUTHENTICATION,
    DNS,
    GROUP,
    HEALTH_CHECK,
    HTTP_GET,
    MAX_ADDRESSES,
    MAX_PATTERN,
    NETWORK,
    NEVER,
    PEERS,
)
from carp_protocol.settings.user_text import secret_warning

LoadKey = Callable[[str], bytes]
"""Returns the content of a key file, or raises ValueError with a message for the user."""

_STRICT_INTERVAL_S = (0.01, 60.0)
_MAX_CHOICES = 8
"""The most repetitions and alternatives that an interface pattern may have.

Measured with a name of 15 characters, the slowest pattern within this limit takes 25 ms. Nested
repetitions take minutes.
"""
_NOT_SYNTAX = re.compile(r"\\.|\[\^?\]?(?:\\.|[^]\\])*\]")
"""Matches escapes and character classes, in which special characters are only literals."""
_EXCLUDE = "Exclude"
_TOP_KEYS = (
    "node",
    "generation",
    "state_dir",
    "control_socket",
    "metrics_address",
    "probe_port",
    "log_format",
    "log_level",
)


def read_document(document: Mapping[str, Any], *, load_key: LoadKey) -> SidecarConfig:
    """Read a configuration that a person wrote. Raises ConfigError with all errors.

    ``load_key`` gets the path of each key file, and returns the content of that file.
    ``agent.py`` is the tolerant counterpart for Kubernetes.
    """
    problems = Problems()
    top = Fields(document, "", problems)
    groups: dict[int, GroupConfig] = {}
    is_static_pod = document.get("state_dir") == STATIC_STATE_DIR
    for index, table in enumerate(top.tables("group")):
        before = len(problems.found)
        fields = Fields(table, f"group[{index}]", problems)
        group = read_group(fields, load_key, may_store_data=not is_static_pod)
        if len(problems.found) == before:
            groups[index] = group
    config = read_settings(top, tuple(groups.values()))
    indexes = list(groups)
    for position, field, message in find_clashes(config.groups):
        problems.add(f"group[{indexes[position]}].{field}", message)
    if problems.found:
        raise ConfigError(problems.found)
    return config


def read_settings(top: Fields, groups: tuple[GroupConfig, ...]) -> SidecarConfig:
    """Read the settings at the top of the document, outside the groups.

    An invalid value is recorded as an error in ``top``, and replaced by its default.
    """
    config = SidecarConfig(
        groups=groups,
        node=top.text("node", ""),
        generation=top.integer("generation", 0, 0, 2**32 - 1),
        state_dir=top.text("state_dir", SidecarConfig.state_dir),
        control_socket=top.text("control_socket", SidecarConfig.control_socket),
        metrics_address=top.text("metrics_address", SidecarConfig.metrics_address),
        probe_port=top.integer("probe_port", SidecarConfig.probe_port, 0, 65535),
        log_format=top.choice("log_format", "auto", ("auto", "text", "json")),
        log_level=top.choice("log_level", "info", ("debug", "info", "warning", "error")),
        written=top.written,
        notices=tuple(top.problems.notices),
    )
    top.refuse_unknown(homes=_places_of_keys())
    try:
        if config.metrics_address:
            parse_host_port(config.metrics_address)
    except ValueError:
        message = (
            f"{config.metrics_address!r} is not HOST:PORT; write 127.0.0.1:10112, 0.0.0.0:10112 "
            'for every address, or "" for none'
        )
        top.problem("metrics_address", message)
    return config


def read_group(fields: Fields, load_key: LoadKey, *, may_store_data: bool = False) -> GroupConfig:
    """Read one group. An invalid value is recorded as an error, and replaced by its default.

    With ``may_store_data``, the group gets the defaults of a plain host, whose servers are unknown.
    """
    _replace_old_spellings(fields, GROUP)
    addresses = _read_addresses(fields)
    authentication = _read_authentication(fields.table("authentication"), load_key)
    node_port_ranges = _parse_each(fields, "node_port_ranges", parse_port_range)
    group: GroupConfig = _read_table(
        fields,
        GROUP,
        {"detection": DEFAULT_DETECTION[authentication.mode]},
        addresses=tuple(addresses),
        subnets=tuple(
            subnet
            for subnet in addresses.values()
            if subnet and subnet.network.prefixlen < subnet.max_prefixlen
        ),
        interface_pattern=_read_interface_pattern(fields),
        advskew=_read_advskew(fields),
        advertisement_interval_s=_read_interval_s(fields, authentication.mode),
        authentication=authentication,
        peers=_read_peers(fields.table("peers")),
        reset_after_s=_read_reset_after_s(fields),
        health_checks=read_health_checks(fields),
        routes=_parse_each(fields, "routes", parse_route),
        rules=_parse_each(fields, "rules", parse_rule),
        node_port_ranges=node_port_ranges or (DEFAULT_NODE_PORTS,),
        service_ports=_parse_each(fields, "service_ports", parse_service_ports),
        network=_read_network(fields.table("network"), list(addresses)),
        written=fields.written,
    )
    if may_store_data or group.hook:
        group = _with_waiting_defaults(group)
    _check_combinations(fields, group)
    return group


def _with_waiting_defaults(group: GroupConfig) -> GroupConfig:
    """Let a group wait for a silent master, unless the user says that its hosts are alike.

    ``detection = "Probe"`` says so. So does ``drain_for``, with which two hosts serve at once.
    """
    has_one_server = group.hook or group.sync_group or group.role is Role.PRIMARY
    may_drain = group.drain_for_s and not has_one_server
    if not (may_drain or "detection" in group.written):
        group = replace(group, detection=Detection.DEAD_TIME)
    if group.detection is Detection.DEAD_TIME and "advertisement_interval" not in group.written:
        group = replace(group, advertisement_interval_s=PATIENT_INTERVAL_S)
    return group


def _check_combinations(fields: Fields, group: GroupConfig) -> None:
    """Report settings that are valid alone, but cannot work together."""
    authentication = group.authentication
    count = len(group.health_checks)
    if group.required_checks > count:
        message = (
            f"is {group.required_checks}, but the group has only {count} health_checks; leave it "
            "out if all have to pass"
        )
        fields.problem("required_checks", message)
    if len({check.role for check in group.health_checks} - {None}) > 1:
        message = "test two roles, and no server has both; give each role a group of its own"
        fields.problem("health_checks", message)
    if group.fence is Fence.REQUIRED and not group.may_be_fenced:
        shortest = f"{SHORTEST_FENCED_S * 1000:g}ms"
        fields.problem(
            "fence",
            f"Required needs an advertisement_interval of at least {shortest}; lengthen it, or "
            "write Auto",
        )
    if group.prepare and authentication.mode is Mode.COMPATIBLE:
        fields.problem(
            "prepare",
            "a planned handover can wait for the successor in Strict mode only; remove it, and "
            "use the hook instead",
        )
    # The groups of a sync group move together by demotion. This dialect can express a demotion only
    # as a higher advskew, which a backup ignores unless it preempts.
    demotes_by_advskew = (
        authentication.mode is Mode.COMPATIBLE and authentication.dialect is Dialect.COMMON
    )
    if group.sync_group and demotes_by_advskew and not group.preemption.enabled:
        message = (
            "in Compatible mode, a host takes over from a demoted one only with preemption = { "
            "enabled = true }; write it into each group"
        )
        fields.problem("sync_group", message)


def _read_table(
    fields: Fields, table: Table, defaults: Mapping[str, Any] | None = None, **values: Any
) -> Any:
    """Read the settings of ``table``, and return an instance of its dataclass.

    ``values`` are attributes that the caller has already read. ``defaults`` overrides the defaults
    of the dataclass.
    """
    _replace_old_spellings(fields, table)
    for setting in table.settings:
        fields.ignore(setting.key)
        if setting.attribute in values:
            continue
        value = (defaults or {}).get(setting.key, table.default(setting))
        if table.requires(setting):
            value = _read_required(fields, setting)
        elif fields.has(setting.key):
            value = _read_value(fields, setting.key, setting.kind, value)
        values[setting.attribute] = value
    fields.refuse_unknown(homes=_places_of_keys())
    return table.shape(**values)


@cache
def _places_of_keys() -> dict[str, str]:
    """Return for each key a description of where in the document it belongs, for error messages.

    In TOML, a key easily ends up below the wrong heading.
    """
    homes = {key: ["above the first [[group]]"] for key in _TOP_KEYS}

    def visit(table: Table, home: str) -> None:
        for setting in table.settings:
            homes.setdefault(setting.key, []).append(home)
            kind = setting.kind.item if isinstance(setting.kind, ListOf) else setting.kind
            if isinstance(kind, Table):
                visit(kind, f"in {setting.key}")

    visit(GROUP, "directly below [[group]]")
    return {key: " or ".join(places) for key, places in homes.items()}


def _replace_old_spellings(fields: Fields, table: Table) -> None:
    """Replace the keys of earlier releases in ``fields`` with today's keys and values."""
    for setting in table.settings:
        old = setting.old
        if old and old.key and fields.has(old.key):
            old_value = _read_value(fields, old.key, old.kind, None)
            fields.respell(old.key, setting.key, old.translate(old_value))


def _read_required(fields: Fields, setting: Setting) -> Any:
    errors_before = len(fields.problems.found)
    default = "" if isinstance(setting.kind, Text) else None
    value = _read_value(fields, setting.key, setting.kind, default)
    if value in ("", ()) and len(fields.problems.found) == errors_before:
        # The description becomes part of a message, without its capital letter and its period.
        description = setting.meaning[0].lower() + setting.meaning[1:-1]
        fields.problem(setting.key, f"is missing; give {description}")
    return value


def _read_value(fields: Fields, key: str, kind: Kind, default: Any) -> Any:
    value: Any
    match kind:
        case Flag():
            value = fields.boolean(key, default=default)
        case Number():
            value = fields.integer(key, default, kind.lowest, kind.highest)
        case Duration():
            value = fields.duration_s(key, default)
        case Choice():
            value = kind.by_word.get(fields.choice(key, "", kind.by_word), default)
        case Text():
            value = _read_text(fields, key, kind, default)
        case ListOf(item=Number() as item):
            value = fields.integers(key, item.lowest, item.highest)
        case ListOf():
            value = fields.texts(key)
        case Table():
            value = _read_table(fields.table(key), kind)
    return value


def _read_text(fields: Fields, key: str, kind: Text, default: str | None) -> str | None:
    text = fields.text(key, default or "")
    if not text and not default:
        return default
    if kind.pattern_error and not (len(text) <= kind.longest and re.fullmatch(kind.pattern, text)):
        fields.problem(key, f"{text!r} {kind.pattern_error}")
    return text


def _read_addresses(
    fields: Fields,
) -> dict[IPv4Address | IPv6Address, IPv4Interface | IPv6Interface | None]:
    """Return the addresses, each with its subnet if it was written with a prefix length."""
    texts = fields.texts("addresses")
    if not 1 <= len(texts) <= MAX_ADDRESSES:
        fields.problem(
            "addresses",
            f'{len(texts)} addresses; a group has 1 to {MAX_ADDRESSES}, such as ["192.0.2.10"]',
        )
    parsed: dict[IPv4Address | IPv6Address, IPv4Interface | IPv6Interface | None] = {}
    for index, text in enumerate(texts):
        place = f"addresses[{index}]"
        try:
            # ``ip_interface`` is slow and there may be thousands of addresses, so it is used only
            # where it is needed.
            has_prefix_or_scope = "/" in text or "%" in text
            interface = ip_interface(text) if has_prefix_or_scope else None
            address = interface.ip if interface else ip_address(text)
        except ValueError:
            fields.problem(
                place,
                f"{text!r} is not an IP address; write it as 192.0.2.10, 192.0.2.10/24 or "
                "2001:db8::10",
            )
            continue
        if address.is_multicast or address.is_unspecified or address.is_loopback:
            fields.problem(
                place,
                f"{text} cannot be a virtual address: it is a multicast, loopback or unspecified "
                "one",
            )
        elif address in parsed:
            fields.problem(place, f"{address} is listed twice; remove one")
        else:
            parsed[address] = interface
    return parsed


_Parsed = TypeVar("_Parsed")


def _parse_each(fields: Fields, key: str, parse: Callable[[str], _Parsed]) -> tuple[_Parsed, ...]:
    """Parse each string of a list, and record an error for each one that ``parse`` refuses."""
    parsed = []
    for index, text in enumerate(fields.texts(key)):
        try:
            parsed.append(parse(text))
        except ValueError as error:
            fields.problem(f"{key}[{index}]", str(error))
    return tuple(parsed)


def _read_network(fields: Fields, addresses: list[IPv4Address | IPv6Address]) -> Network:
    subnets = _parse_each(fields, "subnets", parse_subnet)
    routes = _parse_each(fields, "routes", parse_reply_route)
    for route in routes:
        if route.via in addresses:
            fields.problem(
                "routes",
                f"{route.via} is an address of the group; write the address of the router after "
                "via",
            )
    network: Network = _read_table(fields, NETWORK, subnets=subnets, routes=routes)
    return network


def _read_interface_pattern(fields: Fields) -> str | None:
    if not fields.has("interface_pattern"):
        return None
    pattern = fields.text("interface_pattern", "")
    if (message := pattern_problem(pattern)) is not None:
        fields.problem("interface_pattern", message)
    if fields.has("interface"):
        fields.problem("interface_pattern", "interface is given too; keep one of them")
    return pattern


def pattern_problem(pattern: str) -> str | None:
    """Return why an interface pattern cannot be used, or None if it can.

    Patterns that could take long to match are refused, because they would stall the daemon.
    """
    if not 1 <= len(pattern) <= MAX_PATTERN:
        return f"is {len(pattern)} characters long; a pattern has 1 to {MAX_PATTERN}, such as ^en"
    try:
        re.compile(pattern)
    except (re.error, RecursionError, OverflowError) as error:
        return f"{pattern!r} is not a regular expression: {error}; write for example ^en"
    syntax = _NOT_SYNTAX.sub("x", pattern)
    if "(?" in syntax.replace("(?:", ""):
        return (
            f"{pattern!r} uses (? for more than a group; names of interfaces are short: write it "
            "without, for example ^(eth|en)"
        )
    if re.search(r"\)[*+{]", syntax):
        return (
            f"{pattern!r} repeats a group, which can take minutes to search; repeat single "
            "characters only, for example ^en[ops0-9]+$"
        )
    choices = len(re.findall(r"[*+?{|]", syntax.replace("(?:", "(")))
    if choices > _MAX_CHOICES:
        return (
            f"{pattern!r} has {choices} repetitions and alternatives; {_MAX_CHOICES} are enough "
            "for the names of interfaces"
        )
    return None


def _read_advskew(fields: Fields) -> int:
    if fields.has("advskew") and fields.has("priority"):
        fields.problem(
            "priority", "advskew is given too; keep one of them (advskew = 255 - priority)"
        )
    if fields.has("priority"):
        return 255 - fields.integer("priority", 255, 0, 255)
    return fields.integer("advskew", 0, 0, 255)


def _read_interval_s(fields: Fields, mode: Mode) -> float:
    interval_s = fields.duration_s("advertisement_interval", DEFAULT_INTERVAL_S[mode])
    shortest, longest = _STRICT_INTERVAL_S
    if mode is Mode.STRICT and not shortest <= interval_s <= longest:
        fields.problem(
            "advertisement_interval",
            f"{interval_s:g}s is outside 10ms to 60s, the range of Strict mode",
        )
    if mode is Mode.COMPATIBLE and (interval_s != int(interval_s) or not 1 <= interval_s <= 254):
        fields.problem(
            "advertisement_interval",
            f"{interval_s:g}s: Compatible mode knows whole seconds from 1s to 254s only; use "
            "Strict mode for others",
        )
    return interval_s


def _read_reset_after_s(fields: Fields) -> float | None:
    """Return ``reset_after`` in seconds, infinity for "Never", or None if missing or invalid."""
    if not fields.has("reset_after"):
        return None
    text = fields.text("reset_after", "") if fields.is_text("reset_after") else ""
    if text == NEVER:
        return math.inf
    with contextlib.suppress(ValueError):
        seconds = parse_duration_s(text)
        if seconds < math.inf:
            return seconds
    fields.problem(
        "reset_after",
        f'is not a duration; write a number with its unit and no sign, such as "3s", or "{NEVER}"',
    )
    return None


def _read_peers(fields: Fields) -> Peers:
    peers: Peers = _read_table(fields, PEERS)
    mode = peers.mode
    addresses = peers.addresses
    for index, text in enumerate(addresses):
        try:
            if ip_address(text.partition("%")[0]).is_multicast:
                fields.problem(
                    f"addresses[{index}]",
                    f"{text} is a multicast address; list the peers' own addresses",
                )
        except ValueError:
            fields.problem(
                f"addresses[{index}]",
                f"{text!r} is not an IP address; list the peers' own addresses",
            )
    if mode is PeerMode.UNICAST and not addresses:
        fields.problem(
            "addresses",
            "mode is Unicast but no peer is listed; give the address of every other member",
        )
    if mode is PeerMode.MULTICAST and addresses:
        fields.problem(
            "addresses",
            'peers are listed but mode is Multicast; set mode = "Unicast" or remove the addresses',
        )
    return peers


def _read_authentication(fields: Fields, load_key: LoadKey) -> Authentication:
    keyless: Authentication = _read_table(fields, AUTHENTICATION, key=b"", accept=())
    mode = keyless.mode
    if fields.has("dialect") and mode is Mode.STRICT:
        fields.problem(
            "dialect", 'only Compatible mode has dialects; remove it or set mode = "Compatible"'
        )
    key = b""
    if fields.has("key") == fields.has("key_file"):
        fields.problem("key_file", f"give exactly one of key_file and key; {how_to_get_a_key()}")
    elif fields.has("key"):
        key = _checked_key(fields, "key", fields.text("key", "").encode(), mode)
    else:
        key = _loaded_key(fields, "key_file", fields.text("key_file", ""), mode, load_key)
    accept = [
        _checked_key(fields, f"accept_keys[{i}]", text.encode(), mode)
        for i, text in enumerate(fields.texts("accept_keys"))
    ]
    accept += [
        _loaded_key(fields, f"accept_key_files[{i}]", path, mode, load_key)
        for i, path in enumerate(fields.texts("accept_key_files"))
    ]
    return replace(keyless, key=key, accept=tuple(accept))


def _loaded_key(fields: Fields, place: str, path: str, mode: Mode, load_key: LoadKey) -> bytes:
    try:
        return _checked_key(fields, place, load_key(path), mode)
    except ValueError as error:
        fields.problem(place, str(error))
        return b""


def _checked_key(fields: Fields, place: str, data: bytes, mode: Mode) -> bytes:
    try:
        return read_key(data, mode)
    except ValueError as error:
        fields.problem(place, str(error))
        return b""


def how_to_get_a_key(file: str = "FILE") -> str:
    """Return advice for a key that is missing or invalid.

    The advice begins with copying the existing key, because members with different keys all become
    master.
    """
    return (
        'copy the key of the other members; only if none has one, make one with "(umask 077; '
        f'set -C; carp-sidecar key > {file})"'
    )


def read_key(data: bytes, mode: Mode) -> bytes:
    """Decode the first line of a key file or field. Raises ValueError with a message for the user.

    A Strict key is 32 bytes, written as 64 hex digits or in base64. A Compatible key is a plain
    password.
    """
    line = data.split(b"\n", 1)[0].strip(b"\r")
    if mode is Mode.COMPATIBLE:
        if not 1 <= len(line) <= PASSWORD_LENGTH:
            raise ValueError(
                f"the password has {len(line)} bytes; carp(4) uses 1 to {PASSWORD_LENGTH}, the "
                "first line counts"
            )
        return line
    encoded = line.strip()
    is_hex = len(encoded) == 2 * STRICT_KEY_LENGTH
    try:
        key = binascii.unhexlify(encoded) if is_hex else base64.b64decode(encoded, validate=True)
    except (binascii.Error, ValueError):
        key = b""
    if len(key) != STRICT_KEY_LENGTH:
        if len(line) > STRICT_KEY_LENGTH and (warning := secret_warning(encoded)):
            raise ValueError(
                f"the key has {warning}; a Strict key is 32 bytes, as 64 hex digits or base64, "
                "and nothing else"
            )
        if data.strip() and not encoded:
            raise ValueError("the first line is empty; a Strict key has to be in the first line")
        raise ValueError(
            f"a Strict key is 32 bytes, as 64 hex digits or base64; {how_to_get_a_key()}"
        )
    return key


def read_health_checks(group: Fields) -> tuple[HealthCheck, ...]:
    """Read the health checks of a group."""
    checks = []
    for index, table in enumerate(group.tables("health_checks")):
        fields = Fields(table, f"{group.place}.health_checks[{index}]", group.problems)
        checks.append(_read_check(fields))
        if checks[-1].name in [check.name for check in checks[:-1]]:
            fields.problem(
                "name",
                f"{checks[-1].name!r} is the name of another check of this group; names must "
                "differ",
            )
    return tuple(checks)


def _read_check(fields: Fields) -> HealthCheck:
    action = _read_action(fields)
    defaults = {
        "failure_threshold": default_failure_threshold(action),
        "period": default_period_s(action, tests_role=fields.has("role")),
    }
    check: HealthCheck = _read_table(
        fields, HEALTH_CHECK, defaults, action=action, demotion=_read_demotion(fields)
    )
    for key, value in (("period", check.period_s), ("timeout", check.timeout_s)):
        if value < 0.01:
            fields.problem(key, f"{value:g}s is too short; give at least 10ms")
    role = check.role or implied_role(check.name, check.demotion)
    return replace(check, role=role, demotion=None) if role else check


def _read_action(fields: Fields) -> Action:
    actions = [key for key in ACTIONS if fields.has(key)]
    if len(actions) != 1:
        fields.problem(
            "", f"{len(actions)} actions are given; give exactly one of {', '.join(ACTIONS)}"
        )
    if not actions:
        return TcpSocket(port=1)
    if actions[0] == "http_get":
        return _read_http_get(fields.table("http_get"))
    if actions[0] == "dns":
        return _read_dns(fields.table("dns"))
    action: Action = _read_table(fields.table(actions[0]), ACTIONS[actions[0]])
    return action


def _read_http_get(fields: Fields) -> HttpGet:
    request: HttpGet = _read_table(fields, HTTP_GET, headers=tuple(_read_headers(fields)))
    has_space_or_control = any(ord(char) <= 32 or ord(char) == 127 for char in request.path)
    if has_space_or_control or not request.path.startswith("/"):
        fields.problem("path", f"{request.path!r} must begin with / and hold no spaces")
    return request


def _read_dns(fields: Fields) -> Dns:
    if fields.is_text("response_codes"):
        fields.problem("response_codes", 'has to be a list, such as ["NOERROR", "NXDOMAIN"]')
        return Dns()
    query: Dns = _read_table(fields, DNS)
    for code in query.response_codes:
        if code not in DNS_RESPONSE_CODES:
            codes = ", ".join(DNS_RESPONSE_CODES)
            fields.problem("response_codes", f"{code!r} is not one of {codes}")
    return query


def _read_headers(fields: Fields) -> list[tuple[str, str]]:
    headers = []
    for index, table in enumerate(fields.tables("headers")):
        header = Fields(table, f"{fields.place}.headers[{index}]", fields.problems)
        name = header.text("name", "")
        value = header.text("value", "")
        if not name or any(char in name + value for char in "\r\n"):
            header.problem("name", "a header needs a name and no line breaks")
        headers.append((name, value))
        header.refuse_unknown()
    return headers


def _read_demotion(fields: Fields) -> int | None:
    """Return the demotion of a failing check, or None if it excludes the member."""
    if fields.is_text("demotion"):
        fields.choice("demotion", _EXCLUDE, [_EXCLUDE])
        return None
    return fields.integer("demotion", HealthCheck.demotion, 1, 254)


def find_clashes(groups: Iterable[GroupConfig]) -> Iterator[tuple[int, str, str]]:
    """Yield index, field and message for each group that conflicts with an earlier one."""
    names: set[str] = set()
    group_by_vhid: dict[tuple[str, str, int], str] = {}
    group_by_address: dict[str, str] = {}
    first_of_sync_group: dict[str, GroupConfig] = {}
    for index, group in enumerate(groups):
        if group.name in names:
            yield (
                index,
                "name",
                f"{group.name!r} is the name of another group too; names must differ",
            )
        names.add(group.name)
        # An interface that is chosen at run time is checked for a duplicate VHID only at run time,
        # because groups in different subnets may have the same VHID.
        uses = {"adverts": group.advert_interface or group.interface, "addresses": group.interface}
        interface_by_group = {}
        for use, interface in uses.items():
            if interface:
                first_user = group_by_vhid.setdefault((use, interface, group.vhid), group.name)
                interface_by_group[first_user] = interface
        for first_user in interface_by_group.keys() - {group.name}:
            where = f"VHID {group.vhid} on interface {interface_by_group[first_user]}"
            yield (
                index,
                "vhid",
                f"{where} is taken by group {first_user!r}; give each group its own",
            )
        first = group
        if group.sync_group:
            first = first_of_sync_group.setdefault(group.sync_group, group)
        if first.advskew != group.advskew:
            message = (
                f"{group.priority}, but group {first.name!r} of the same sync_group has "
                f"{first.priority}; give both the same"
            )
            yield index, "priority", f"is {message}, or they would prefer different hosts"
        for position, address in enumerate(group.addresses):
            first_user = group_by_address.setdefault(str(address), group.name)
            if first_user != group.name:
                yield (
                    index,
                    f"addresses[{position}]",
                    f"{address} belongs to group {first_user!r} already; remove one",
                )
