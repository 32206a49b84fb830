"""Lets a backup run health checks at the virtual IPs, to see what a client gets.

A master checks its server at 127.0.0.1. That misses a server that does not listen at the virtual
IP or replies from another address, and a firewall that drops the requests. Only another host can
notice those. The result never reaches the election: all hosts usually have the same mistake, and
the fault may also be on the backup's side. The packets are marked (``health_checks/sockets.py``),
so that the master does not count them as clients either.

A failure is reported only after the master's own check would have failed too, and only while the
master stays the same. So a failover, a pause or a stopped server raises no alarm here.
"""

import asyncio
import logging
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv6Address

from carp_common.status.sidecar import VirtualIpCheckStatus
from carp_protocol.effects import State
from carp_protocol.election.health import HealthStatus
from carp_protocol.settings.config import (
    DNS_PORT,
    Dns,
    GroupConfig,
    HealthCheck,
    HostPorts,
    ServerAction,
)
from carp_sidecar.group.state import GroupState
from carp_sidecar.health_checks.monitor import Attempt, HealthChecker, run_attempt
from carp_sidecar.health_checks.sockets import asks_virtual_ip
from carp_sidecar.kernel.links import Links
from carp_sidecar.kernel.own_addresses import own_subnets

_PERIOD_S = 10.0
"""The shortest period while a check passes, because each attempt shows in the server's log."""
_RETRY_S = 1.0
_MIN_FAILURES = 8
"""How many attempts in a row have to fail. With 5 % packet loss, that happens once in 10^8."""
_MOVE_S = 2.0
"""How long the backups need to learn of a master's failed check, even in Compatible mode."""
_NO_RESULT = Attempt(False, "not checked yet")

Address = IPv4Address | IPv6Address


def runs_at_virtual_ips(check: HealthCheck, config: GroupConfig, links: Links) -> bool:
    """Return whether backups run a check at the virtual IPs.

    By default they do so only if the check asks this host's DNS server at the port that clients
    use. Any other server may be one that only this host has to reach. And a server need not answer
    at closed ports, or at the outer address of a router.
    """
    action = check.action
    if check.at_virtual_ip is not None:
        return check.at_virtual_ip and isinstance(action, ServerAction)
    if config.looks_like_gateway or config.host_ports is HostPorts.CLOSED:
        return False
    if not (isinstance(action, Dns) and action.port == DNS_PORT):
        return False
    own = (str(subnet.ip) for link in links for subnet in own_subnets(links, link))
    return action.host in ("127.0.0.1", "::1", "localhost") or action.host in own


def _patience_s(check: HealthCheck) -> float:
    """Return how long a master may need to notice with its own check that its server is down."""
    attempt_s = max(check.period_s, check.timeout_s)
    return check.failure_threshold * attempt_s + check.timeout_s + check.restart_grace_s + _MOVE_S


@dataclass(slots=True)
class Target:
    """The results of one check at one address, since ``term`` began."""

    check: HealthCheck
    address: Address
    term: object = None
    """Identifies the master that was asked, and this host's time as its backup."""
    passing: bool | None = None
    result: Attempt = _NO_RESULT
    """The attempt that explains ``passing`` best."""
    failures: int = 0
    failing_since: float = 0.0

    def observe(self, term: object, attempt: Attempt, began: float) -> None:
        """Record an attempt that began at this time."""
        if term != self.term:
            self.term = term
            self.passing = None
            self.failures = 0
        if not self.failures:
            self.failing_since = began
        # The master's rate limit for ICMP turns some refusals of the quick retries into timeouts.
        if not (attempt.timed_out and self.failures and self.passing is not False):
            self.result = attempt
        self.failures = 0 if attempt.passed else self.failures + 1
        has_lasted = began - self.failing_since >= _patience_s(self.check)
        if attempt.passed or (self.failures >= _MIN_FAILURES and has_lasted):
            self.passing = attempt.passed


class VirtualIpChecks:
    """Runs each such check of one group at each address, from ``update`` until ``close``."""

    def __init__(self, group: GroupState, health: HealthChecker) -> None:
        self._group = group
        self._health = health
        self._targets: list[Target] = []
        self._tasks: list[asyncio.Task[None]] = []

    def __bool__(self) -> bool:
        """Return whether the group has a check that runs at the virtual IPs."""
        return bool(self._targets)

    def update(self, config: GroupConfig) -> None:
        """Follow the group's configuration. If the checks or addresses differ, start again."""
        links = self._group.services.netlink.snapshot
        checks = [
            check for check in config.health_checks if runs_at_virtual_ips(check, config, links)
        ]
        pairs = [(check, address) for check in checks for address in config.addresses]
        if pairs != [(target.check, target.address) for target in self._targets]:
            self.close()
            self._targets = [Target(*pair) for pair in pairs]
            self._tasks = [
                asyncio.create_task(self._watch(target, place / len(pairs) * _PERIOD_S))
                for place, target in enumerate(self._targets)
            ]

    def close(self) -> None:
        """Stop all checks."""
        for task in self._tasks:
            task.cancel()
        self._targets = []
        self._tasks = []

    def status(self) -> list[VirtualIpCheckStatus]:
        """Return ``virtual_ip_checks`` of the status document."""
        return [self._status(target) for target in self._targets]

    def failing(self) -> list[Target]:
        """Return the checks that count as failing."""
        return [one for one in self._targets if one.passing is False and self._is_current(one)]

    def unanswered(self) -> Address | None:
        """Return the first address at which a check counts as failing."""
        return next((target.address for target in self.failing()), None)

    def _is_current(self, target: Target) -> bool:
        return target.term == self._term() and not self._why_not_asked(target)

    def _status(self, target: Target) -> VirtualIpCheckStatus:
        passing = None
        message = self._why_not_asked(target) or _NO_RESULT.message
        if self._is_current(target):
            passing = target.passing
            message = target.result.message
            if target.failures and passing is not False:
                message += "; trying again"
        return {
            "name": target.check.name,
            "address": str(target.address),
            "passing": passing,
            "message": message,
        }

    async def _watch(self, target: Target, delay_s: float) -> None:
        asks_virtual_ip.set(True)
        await asyncio.sleep(delay_s)
        logged_as_passing = True
        while True:
            began = self._group.now()
            period_s = _PERIOD_S
            if self._why_not_asked(target):
                target.term = None
            else:
                term = self._term()
                target.observe(term, await self._ask(target), began)
                period_s = self._period_s(target)
                if target.passing is not None and target.passing != logged_as_passing:
                    logged_as_passing = target.passing
                    self._log(target)
            await asyncio.sleep(began + period_s - self._group.now())

    def _period_s(self, target: Target) -> float:
        if not target.failures:
            return max(_PERIOD_S, target.check.period_s)
        if target.passing is False:  # Linux refuses only one datagram a second from each host.
            return min(_PERIOD_S, (len(self._targets) + 1) * _RETRY_S)
        return _RETRY_S

    def _log(self, target: Target) -> None:
        # In a cluster, a logged warning would repeat that of the status.
        is_warning = not (target.passing or self._group.config.is_from_operator)
        self._group.log(
            logging.WARNING if is_warning else logging.INFO,
            f"health check {target.check.name} {'passes' if target.passing else 'fails'} at the "
            f"virtual IP {target.address}: {target.result.message}",
        )

    async def _ask(self, target: Target) -> Attempt:
        action = target.check.action
        desired = self._group.desired
        assert isinstance(action, ServerAction)
        assert desired
        host = str(target.address)
        if target.address.version == 6 and target.address.is_link_local:
            host += f"%{desired.link.index}"
        check = replace(target.check, action=replace(action, host=host))
        return await run_attempt(check, self._group.services.netlink.snapshot)

    def _term(self) -> object:
        engine = self._group.engine
        return engine.since, engine.master and (engine.master.source, engine.master.rank.sender_id)

    def _why_not_asked(self, target: Target) -> str:
        """Return why a failure at the address would prove nothing now, or "" if it would."""
        group = self._group
        master = group.engine.master
        if group.engine.state is not State.BACKUP or not (master and group.desired):
            return "only a backup that hears its master asks"
        if master.rank.fitness and master.rank.fitness.is_unable:
            return "the master cannot serve"
        if (target.check, HealthStatus.PASSING) not in self._health.standings():
            return "the check does not pass on this host"
        if target.address not in group.config.addresses:
            return "the group has not claimed the address"
        # Otherwise the query would take a route on which this host may be no allowed client.
        subnets = own_subnets(group.services.netlink.snapshot, group.desired.link)
        if not (
            group.desired.link.running and any(target.address in one.network for one in subnets)
        ):
            return "this host has no working address in that subnet"
        return ""
