"""Words the warning that a health check fails at a virtual IP, with its usual causes."""

from carp_common.runtime.enumerations import join_names
from carp_protocol.effects import State
from carp_protocol.settings.config import Dns, GroupConfig, HostPorts
from carp_sidecar.group.runner import GroupRunner
from carp_sidecar.group.virtual_ip_checks import Target

_SHOWN_ADDRESSES = 3


def virtual_ip_warning(runner: GroupRunner) -> str:
    """Return the warning of a backup whose check fails, or of its master. It is empty otherwise."""
    if failing := runner.virtual_ip_checks.failing():
        first = failing[0]
        addresses = dict.fromkeys(str(target.address) for target in failing)
        return (
            f"clients may get no answer at {join_names(addresses, _SHOWN_ADDRESSES)}: health check "
            f"{first.check.name} fails there ({first.result.message}), although the master looks "
            f"healthy; {_remedy(first, runner.config)}"
        )
    answers = (backup.answer for backup in runner.backup_poll.backups.values())
    answer = next((answer for answer in answers if answer.unanswered), None)
    if answer is None or runner.engine.state is not State.MASTER:
        return ""
    return (
        f"clients may get no answer at {answer.unanswered}: a health check of the backup "
        f"{answer.source} fails there; the server may not listen at that address, or reply from "
        "another one, or a firewall rejects the request; `carp-sidecar status` on the backup "
        "says more"
    )


def _remedy(target: Target, config: GroupConfig) -> str:
    is_dns = isinstance(target.check.action, Dns)
    if config.host_ports is HostPorts.CLOSED:
        opened = "hostPorts: Open" if config.is_from_operator else 'host_ports = "Open"'
        return f"the group closes the ports of the host; if they should answer, set {opened}"
    if target.result.was_refused:
        example = " (dnsmasq: replace bind-interfaces with bind-dynamic)" if is_dns else ""
        return f"let the server listen at the virtual IP{example}"
    if not target.result.timed_out:
        return "let the firewall and the server's access list allow the subnet of the hosts"
    if is_dns:
        return (
            "open the port in the master's firewall, or let the server reply from the virtual IP "
            "(Unbound: interface-automatic: yes)"
        )
    return "open the port in the master's firewall"
