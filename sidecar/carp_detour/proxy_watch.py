"""Follows whether the rules of kube-proxy are on this node, and so whether the detour is on."""

import time
from typing import NamedTuple

from carp_common.documents.detour_view import View
from carp_common.family import Family
from carp_common.kernel.netfilter import Netfilter
from carp_common.runtime.logs import Log
from carp_detour.continuity import ProxyAbsence
from carp_detour.kernel.proxy import ProxyState, check_proxy

_CHECK_S = 5.0
"""How often the mode of kube-proxy is checked again once it has been found to be supported.

With iptables-legacy, each check copies all its rules.
"""


class ProxySupport(NamedTuple):
    """What the rules of kube-proxy mean for the detour."""

    unsupported_reason: str = "it is not known whether kube-proxy runs on this node"
    """Why the detour's rules cannot work on this node. It is empty if they can."""
    without_rules: tuple[Family, ...] = ()
    """The families in which the rules of kube-proxy are missing."""
    is_on: bool = False
    """Whether the parts have their rules, which they keep for a while without kube-proxy's."""


class ProxyWatch:
    """Keeps ``support`` up to date. One thread calls ``refresh``, and any may read the result."""

    def __init__(self, netfilter: Netfilter, log: Log) -> None:
        self.support = ProxySupport()
        self._netfilter = netfilter
        self._log = log
        self._absence = ProxyAbsence(netfilter)
        self._absence.resume(time.monotonic())
        self._check_at = 0.0

    @property
    def is_due(self) -> bool:
        """Whether ``refresh`` would look for the rules now."""
        return bool(self.support.unsupported_reason) or time.monotonic() >= self._check_at

    def refresh(self, view: View) -> None:
        """Look for the rules if that is due. It can take long, and raises OSError."""
        before = self.support
        now = time.monotonic()
        if not self.is_due:
            return
        state = self._check(view)
        if state is None:
            return
        self._check_at = now + _CHECK_S
        reason, without_rules = state
        if not reason:
            self._absence.reset(now)
        # Open connections still need our rules after a flush has removed those of kube-proxy.
        is_on = not reason or (bool(without_rules) and self._absence.keeps_rules(view, now))
        self.support = ProxySupport(reason, without_rules, is_on)
        if reason == before.unsupported_reason:
            return
        if reason and without_rules and before.is_on:
            self._log.info(f"this node takes no new clients, because {reason}")
        elif reason:
            self._log.info(f"the detour only reports dead hosts, because {reason}")
        else:
            self._log.info("the detour is on")

    def _check(self, view: View) -> ProxyState | None:
        """Return the state of the rules, or None if a sync may have made them look missing."""
        own = [family for family in view.families() if view.node in view.node_addresses(family)]
        generation = self._netfilter.generation()
        state = check_proxy(self._netfilter, view.families(), own)
        if state.without_rules and self._netfilter.generation() != generation:
            return None
        return state
