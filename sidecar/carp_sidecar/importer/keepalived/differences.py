"""Classifies the keepalived statements that have no equivalent in kubecarp.

Some are simply not needed. For the others, this module has the advice that ``carp-sidecar import``
prints in its report.
"""

import re

_UNNEEDED = re.compile(
    r"""
    router_id | lvs_id | debug | instance | random_seed
    | (vrrp_|vmac_)? (garp|gna|min_garp) (_\w+)? | vrrp_vmac_garp_intvl
    | (vrrp_)? (lower|higher)_prio \w* | vrrp_lower_priority \w*
    | (vrrp_)? (skip_check_adv_addr|check_unicast_src|notify_priority_changes)
    | (old_unicast|v3)_checksum\w* | vmac_xmit_base | vmac_addr_prefix | promote_secondaries
    | no_virtual_ipaddress | timer_expired_backup | thread_timer_expired | kernel_rx_buf_size
    | linkbeat_\w+ | log_unknown_vrids
    | init_fail | enable_script_security | set_supplementary_groups | use_symlink_paths
    | (max|min)_auto_priority\w*
    | (vrrp|checker|bfd) _ (priority|no_swap|rt_priority|cpu_affinity|rlimit\w+)
    | \w*process_names? | child_wait_time | use_pid_dir | \w+_rcv_bufs(_force)? | vrrp_rx_bufs\w*
    | process_monitor\w* | nftables\w* | vrrp_(iptables|ipsets) | namespace_with_ipsets
    | dynamic_interfaces | disable_local_igmp | iproute_\w+_dir
    | notification_email\w* | smtp_(server|helo_name|connect_timeout) | no_email_faults
    | no_checker_emails | smtp_alert_checker | checker_log_all_failures
    | lvs_(timeouts|flush\w*|notify\w*|netlink\w*) | rs_init_notifies | snmp_(vs|rs)\w+
    | enable_snmp_checker | reload_\w+ | include_check | config_save_dir | tmp_config_directory
    | data_use_instance | json_\w+ | \w+_dump_file | default_interface
    | fifo_write\w+ | script_security
    """,
    re.VERBOSE | re.ASCII,
)
"""Keywords that tune keepalived itself, or that ask for something kubecarp always does."""

_LVS = (
    "kubecarp does not balance load. "
    "keepalived can still do that, started with --check so that it leaves the addresses alone"
)
_STATIC = "kubecarp manages only what moves. Write this into the network configuration of the host"
_MAIL = "kubecarp sends no mail. Let a hook send it, or set up an alert on the metrics"
_MONITORING = "Use the metrics at http://127.0.0.1:10112/metrics, or the control socket"
_FIFO = "`carp-sidecar watch -o json` prints each change as a line"
_START_STOP_SCRIPT = (
    "Write it as ExecStartPre= or ExecStopPost= into a drop-in of carp-sidecar.service"
)
_DELAY = (
    "The sidecar starts at once. "
    "Add ExecStartPre=sleep to a drop-in of carp-sidecar.service if it has to wait"
)
_DOWN_TIMER = (
    "kubecarp has no such count. If a backup has to wait longer, raise advertisement_interval"
)
_MULTICAST = (
    "kubecarp sends to 224.0.0.18 and ff02::12. "
    "Make sure that no other group or router on the network has this VHID"
)
_REFRESH = (
    "A master announces its addresses once a minute. "
    "If the network needs more, run arping from a timer"
)
_TRACK_FILE = (
    "Add a health check with exec that reads the file, "
    "or run `carp-sidecar demote` instead of writing the file"
)
_KEEPALIVED_DEFAULTS = {
    "down_timer_adverts": "3",
    "mcast_group4": "224.0.0.18",
    "mcast_group6": "ff02::12",
    "startup_delay": "0",
    "garp_master_refresh": "0",
    "unicast_ttl": "255",
}
"""keepalived's defaults. A statement that sets one changes nothing, and needs no warning."""
_ADVICE = {
    "vrrp_startup_delay": _DELAY,
    "vrrp_delay_after_boot": _DELAY,
    "down_timer_adverts": _DOWN_TIMER,
    "vrrp_down_timer_adverts": _DOWN_TIMER,
    "mcast_dst_ip": _MULTICAST,
    "vrrp_mcast_group4": _MULTICAST,
    "vrrp_mcast_group6": _MULTICAST,
    "garp_master_refresh": _REFRESH,
    "vrrp_garp_master_refresh": _REFRESH,
    "unicast_ttl": (
        "kubecarp sends adverts with a TTL of 255. Check firewall rules that expect another one"
    ),
    "unicast_fault_no_peer": (
        "A group without peers uses multicast. Remove the group if it should not run"
    ),
    "track_src_ip": "Add a health check with exec that looks for the address",
    "interface_up_down_delays": (
        "kubecarp has no such delays. preemption.delay keeps an address from returning too early"
    ),
    "use_vmac_addr": 'Write mac_address = "Virtual" into the groups on the other interfaces',
    "vmac_prefix": (
        "The sidecar names its devices itself. "
        "Change addresses, routes and firewall rules that use the old names"
    ),
    "virtual_server": _LVS,
    "virtual_server_group": _LVS,
    "lvs_sync_daemon": _LVS,
    "lvs_sync_daemon_interface": _LVS,
    "static_ipaddress": _STATIC,
    "static_routes": _STATIC,
    "static_rules": _STATIC,
    "track_group": _STATIC,
    "smtp_alert": _MAIL,
    "smtp_alert_vrrp": _MAIL,
    "notify_fifo": _FIFO,
    "notify_fifo_script": _FIFO,
    "vrrp_notify_fifo": _FIFO,
    "vrrp_notify_fifo_script": _FIFO,
    "startup_script": _START_STOP_SCRIPT,
    "shutdown_script": _START_STOP_SCRIPT,
    "startup_script_timeout": _START_STOP_SCRIPT,
    "shutdown_script_timeout": _START_STOP_SCRIPT,
    "net_namespace": (
        "Start the sidecar in the namespace, "
        "with NetworkNamespacePath= in a drop-in of carp-sidecar.service"
    ),
    "net_namespace_ipvs": _LVS,
    "vrf": "Name the interface of the group instead",
    "use_ipvlan": "A group has a virtual MAC or the MAC of its interface. Choose with mac_address",
    "bfd_instance": "Add a health check with ping to the group",
    "track_bfd": "Add a health check with ping to the group",
    "track_file": _TRACK_FILE,
    "vrrp_track_file": _TRACK_FILE,
    "notify_deleted": "The hook runs with the reason `closed` when a group is removed",
}


def is_unneeded(keyword: str, value: str) -> bool:
    """Return whether the statement can be dropped without any loss for the user."""
    if _KEEPALIVED_DEFAULTS.get(keyword.removeprefix("vrrp_")) == value:
        return True
    if keyword.endswith("garp_master_refresh") and value.isdecimal():
        # A master of kubecarp repeats its gratuitous ARP once a minute anyway.
        return int(value) >= 60
    return keyword not in _ADVICE and _UNNEEDED.fullmatch(keyword) is not None


def explain(keyword: str) -> str:
    """Return the advice for a statement that is not translated."""
    if keyword.startswith(("enable_snmp", "enable_traps", "snmp_", "enable_dbus", "dbus_")):
        return _MONITORING
    return _ADVICE.get(keyword, "There is no translation for it")
