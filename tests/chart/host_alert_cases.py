"""The series of healthy plain hosts, and those that make each of their alerts fire."""

EVERYWHERE = {"HealthCheckFailing", "HealthCheckFailingEverywhere"}


def of(metric, host, **labels):
    """The name of a series of the group."""
    labels = {"job": "kubecarp", "instance": host, "group": "web"} | labels
    return metric + "{" + ",".join(f'{name}="{value}"' for name, value in labels.items()) + "}"


def check(host, name="web"):
    return of("carp_health_check_passing", host, check=name)


def standby(host, values="1x60"):
    """The series of a failing check of a role."""
    return {check(host, "role"): "0x60", of("carp_health_check_standby", host, check="role"): values}


def member(host, *, is_master):
    return {
        of("up", host, group=""): "1x60",
        of("carp_config_problems", host, group=""): "0x60",
        of("carp_masters_seen", host): "1x60",
        of("carp_state", host, state="MASTER"): f"{is_master:d}x60",
        of("carp_address_held", host): f"{is_master:d}x60",
        of("carp_client_list_state", host, state="Shared"): "1x60" if is_master else "_x60",
        of("carp_client_list_failing", host): "0x60",
        of("carp_address_conflicts_total", host): "0x60",
        of("carp_packets_rejected_total", host, reason="bad-digest"): "0x60",
        of("carp_transitions_total", host, reason="stalled"): "0x60",
        of("carp_hook_failed", host): "0x60",
        of("carp_backup_fault", host, reason="NoBackup"): "0x60" if is_master else "_x60",
        of("carp_sync_group_apart", host): "0x60",
        check(host): "1x60",
    }


HEALTHY = member("a", is_master=True) | member("b", is_master=False) | member("c", is_master=False)
ALL_BACKUPS = member("a", is_master=False)
LIST_FAILS = {of("carp_client_list_failing", host): "1x60" for host in "bc"}
CASES = {
    "all is well": ({}, set()),
    "no master": (ALL_BACKUPS | {of("carp_masters_seen", host): "0x60" for host in "abc"}, {"NoMaster"}),
    "a firewall is master": (ALL_BACKUPS | LIST_FAILS, set()),
    "a sidecar is silent": ({of("up", "b", group=""): "1 0x60"}, {"SidecarDown"}),
    "two masters": (member("b", is_master=True), {"SeveralMasters"}),
    "a firewall is master too": ({of("carp_masters_seen", "a"): "2x60"}, {"SeveralMasters"}),
    "the address is gone": ({of("carp_address_held", "a"): "0x60"}, {"MasterWithoutAddress"}),
    "another host answers": ({of("carp_address_conflicts_total", "a"): "0x9 1x60"}, {"AddressConflict"}),
    "a wrong key": ({of("carp_packets_rejected_total", "b", reason="bad-digest"): "0+60x60"}, {"WrongKey"}),
    "back and forth": ({of("carp_transitions_total", "b", reason="requested"): "0+2x60"}, {"Flapping"}),
    "a master stalled": ({of("carp_transitions_total", "a", reason="stalled"): "0x8 1x60"}, {"HostTooSlow"}),
    "a refused reload": ({of("carp_config_problems", "a", group=""): "1x60"}, {"ConfigurationProblem"}),
    "a check fails on a backup": ({check("b"): "1 0x60"}, {"HealthCheckFailing"}),
    "a hook has failed": ({of("carp_hook_failed", "a"): "0 1x60"}, {"HookFailed"}),
    "no backup answers": ({of("carp_backup_fault", "a", reason="NoBackup"): "0 1x60"}, {"BackupNotReady"}),
    "a backup reboots": ({of("carp_backup_fault", "a", reason="NoBackup"): "0x9 1x2"}, set()),
    "a router has only some groups": ({of("carp_sync_group_apart", "b"): "0 1x60"}, {"SyncGroupApart"}),
    "the server does not listen at the address": (
        {of("carp_virtual_ip_check_passing", "b", check="dns", address="192.0.2.10"): "1 0x60"},
        {"NoAnswerAtVirtualIp"},
    ),
    "a server restarts": ({check("b"): "1x9 0x2"}, set()),
    "a check fails everywhere": ({check(host): "1 0x60" for host in "abc"}, EVERYWHERE),
    "each host fails another check": ({check(host, host): "0x60" for host in "abc"}, EVERYWHERE),
    "the master has no check": ({check("a"): "_x60", check("b"): "0x60", check("c"): "0x60"}, {"HealthCheckFailing"}),
    "replicas of a database": ({check("a", "role"): "1x60"} | standby("b") | standby("c"), set()),
    "a replica is down": ({check("a", "role"): "1x60"} | standby("b") | standby("c", "0x60"), {"HealthCheckFailing"}),
    "no primary": (standby("a") | standby("b") | standby("c"), {"HealthCheckFailingEverywhere"}),
    "one of two backups has the list": ({of("carp_client_list_failing", "c"): "1x60"}, set()),
    "no backup has the list": (
        LIST_FAILS | {of("carp_client_list_state", "a", state="Shared"): "_x60"},
        {"ClientListMissing"},
    ),
}


def in_pair(pair, series):
    """The same series from other hosts, which have the label ``pair``."""
    return {name.replace('instance="', f'pair="{pair}",instance="{pair}-'): values for name, values in series.items()}
