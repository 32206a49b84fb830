"""Advice for the usual mistakes in a configuration file. ``document.py`` adds it to errors."""

TABLE_EXAMPLES = {
    "authentication": '{ key_file = "/etc/kubecarp/key" }',
    "preemption": "{ enabled = true }",
    "peers": '{ mode = "Unicast", addresses = ["192.0.2.2"] }',
    "network": '{ subnets = ["198.51.100.0/24"] }',
    "http_get": '{ port = 80, path = "/healthz" }',
    "tcp_socket": "{ port = 80 }",
    "dns": '{ name = "example.com" }',
    "ping": '{ host = "192.0.2.1" }',
    "link": '{ interface = "eth1" }',
    "exec": '{ command = ["pgrep", "-x", "haproxy"] }',
}
"""A valid value for each setting that is a table."""


def _write_table(key: str) -> str:
    return f"write {key} = {TABLE_EXAMPLES[key]}"


_IMPORT = "carp-sidecar import translates a whole keepalived.conf"
_HOOK = 'one program gets all changes of state, so write hook = ["/usr/local/bin/address-moved"]'
_EXEC = f"{_write_table('exec')} in a health check"
_ADDRESSES = 'write addresses = ["192.0.2.10"]'

KEEPALIVED_NAMES = {
    "global_defs": _IMPORT,
    "vrrp_instance": f"each instance is a [[group]], and {_IMPORT}",
    "vrrp_sync_group": 'in each of the groups, write sync_group = "gateway"',
    "virtual_router_id": "write vhid = 51",
    "virtual_ipaddress": _ADDRESSES,
    "virtual_ipaddress_excluded": _ADDRESSES,
    "virtual_routes": 'write routes = ["default via 192.0.2.1"]',
    "virtual_rules": 'write rules = ["from 192.0.2.10 table 100"]',
    "advert_int": 'write advertisement_interval = "1s"',
    "state": "remove it, because every member starts as a backup, and the priority decides",
    "nopreempt": "remove it, because preemption is off by default",
    "preempt": _write_table("preemption"),
    "preempt_delay": 'write preemption = { enabled = true, delay = "30s" }',
    "auth_type": _write_table("authentication"),
    "auth_pass": _write_table("authentication"),
    "unicast_peer": _write_table("peers"),
    "unicast_src_ip": "remove it, because adverts come from the address of the interface",
    "use_vmac": 'write mac_address = "Virtual"',
    "dont_track_primary": "write ignore_carrier = true",
    "no_accept": 'write host_ports = "Closed"',
    "notify": _HOOK,
    "notify_master": _HOOK,
    "notify_backup": _HOOK,
    "notify_fault": _HOOK,
    "notify_stop": _HOOK,
    "vrrp_script": _EXEC,
    "track_script": _EXEC,
    "script": _EXEC,
    "track_interface": f"{_write_table('link')} in a health check",
    "interval": 'adverts have advertisement_interval; write period = "2s" in a health check',
    "fall": "write failure_threshold = 2 in a health check",
    "rise": "write success_threshold = 2 in a health check",
    "weight": "write demotion = 60 in a health check, together with critical = true",
}
"""What to do instead of each keyword of keepalived.

The most similar key would mislead: for ``advert_int``, it is ``advert_interface``.
"""


def advice_for_keepalived_name(name: str) -> str:
    """Return what to write instead. An example is marked, or it would pass for a translation."""
    advice = KEEPALIVED_NAMES[name]
    caveat = " (the value is only an example)" if " = " in advice else ""
    return f"it is keepalived's; {advice}{caveat}"
