"""Says for each row of the table of settings how the sweep covers it.

A setting either belongs to a trait (``groups.py``), or has setups of its own here, or is irrelevant. A unit test fails
for a new setting until it is one of the three.
"""

OWN_SETUPS = {
    "advertisement_interval": {"advertisement_interval": "500ms"},
    "authentication.mode": {"authentication": {"mode": "Compatible", "key": "password"}},
    "authentication.dialect": {"authentication": {"mode": "Compatible", "key": "password", "dialect": "OpenBSD"}},
    "peers": {"peers": {"mode": "Unicast", "addresses": ["10.77.0.1", "10.77.0.2"]}},
    "required_checks": {"required_checks": 1},
    "network": {"network": {"subnets": ["10.77.0.0/24"], "routes": ["default via 10.77.0.254"]}},
    "routes": {"routes": ["10.80.0.0/24 via 10.77.0.254"]},
    "advert_interface": {"advert_interface": "eth1"},
    "ignore_carrier": {"ignore_carrier": True},
    "detection": {"detection": "Probe", "advertisement_interval": "1s"},
    "dead-time": {"detection": "DeadTime", "advertisement_interval": "1s"},
    "demotion": {"demotion": 10},
    "fence": {"fence": "Lifetime"},
    "reset_after": {"reset_after": "10s"},
    "prepare": {"prepare": ["/bin/true"]},
}
"""What the first group of each member gets in the setups of this name."""
OWN_SETUPS_OF_CHECKS = {
    "health_checks.timeout": {"timeout": "3s"},
    "health_checks.initial_delay": {"initial_delay": "1s"},
    "health_checks.success_threshold": {"success_threshold": 2},
    "health_checks.demotion": {"demotion": "Exclude"},
}
"""The same for each of its health checks."""

_ONLY_RESULT = "The election gets only the result of a check, which the traits cause with exec."
_ONLY_KEYS = "No fault changes a key."
_ONLY_PORTS = "It closes ports that no client of the sweep uses."
IRRELEVANT = {
    "interface_pattern": "It is another way to name the interface.",
    "advskew": "It is another way to write the priority.",
    "lone_unicast": "It only chooses between the two MACs, which the traits cover.",
    "take_used_addresses": "It only skips the probes before the first claim, which the setup `neighbor` is about.",
    "version": "Only the status reads it.",
    "rules": "The master adds and removes them together with its routes.",
    "authentication.key_file": _ONLY_KEYS,
    "authentication.accept_key_files": _ONLY_KEYS,
    "authentication.accept_keys": _ONLY_KEYS,
    "health_checks.http_get": _ONLY_RESULT,
    "health_checks.tcp_socket": _ONLY_RESULT,
    "health_checks.dns": _ONLY_RESULT,
    "health_checks.at_virtual_ip": "Only the status reads its result.",
    "udp_reply_ports": "It changes only UDP, which no client of the sweep uses.",
    "health_checks.role": "Clients of the sweep need a backup that serves. The layer `writes` has its faults.",
    "health_checks.link": _ONLY_RESULT,
    "health_checks.ping": _ONLY_RESULT,
    "health_checks.restart_grace": _ONLY_RESULT,
    "health_checks.critical": "It gives a small demotion the fitness of the default one, which the traits cover.",
    "host_ports": _ONLY_PORTS,
    "node_ports": _ONLY_PORTS,
    "node_port_ranges": _ONLY_PORTS,
    "service_ports": _ONLY_PORTS,
}
