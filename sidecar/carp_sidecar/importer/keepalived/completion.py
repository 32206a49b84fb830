"""Works out the values with which keepalived really runs a ``vrrp_instance``.

After parsing, keepalived lets some statements override others. ``carp-sidecar import`` repeats
these rules, so that the new CARP group behaves like the old instance did. In VRRP, the "owner" is
the host with priority 255.
"""

from carp_sidecar.importer.keepalived.instance import OWNER_PRIORITY, Instance, link_track


def complete(instance: Instance) -> None:
    """Set the effective values of ``instance``, and report each statement that has no effect."""
    if instance.family == 6:
        instance.version = 3
    if instance.starts_as_master and "priority" not in instance.lines:
        instance.priority = OWNER_PRIORITY
    elif "priority" not in instance.lines:
        instance.report.default_priorities[instance.name] = instance.priority
    if instance.version == 2 and instance.interval_s % 1:
        instance.interval_s = max(1, int(instance.interval_s + 0.5))
        instance.leave(
            "advert_int",
            f"keepalived rounds it to {instance.interval_s} s in VRRP 2. "
            "You may shorten advertisement_interval",
        )
    _complete_preemption(instance)
    _complete_accept(instance)
    _track_needed_links(instance)
    _report_invalid_instance(instance)
    _report_peers(instance)


def _complete_preemption(instance: Instance) -> None:
    """Decide the initial state, and then the preemption settings that depend on it.

    ``state MASTER`` cancels ``nopreempt`` and ``preempt_delay``, but keepalived does not always
    accept that state.
    """
    is_owner = instance.priority == OWNER_PRIORITY
    # The rule of VRRP applies: only the owner starts as master.
    if instance.is_strict or "state" not in instance.lines:
        instance.starts_as_master = is_owner
    elif instance.has_ah and instance.version == 2 and not is_owner:
        # keepalived rejects ``state MASTER`` together with IPsec AH authentication, which only VRRP
        # version 2 has.
        instance.starts_as_master = False

    if not instance.preempts and (instance.starts_as_master or is_owner):
        instance.preempts = True
        instance.leave(
            "nopreempt",
            "keepalived ignores it with state MASTER or priority 255, so the group preempts. "
            "You may disable that",
        )
    if instance.preemption_delay_s and not instance.preempts:
        instance.preemption_delay_s = 0
        instance.report.ignore("preempt_delay")
    if instance.preemption_delay_s and (instance.starts_as_master or instance.is_strict):
        instance.preemption_delay_s = 0
        instance.leave(
            "preempt_delay",
            "keepalived ignores it if it starts as master or is strict, so it is left out. "
            "You may add a delay",
        )


def _complete_accept(instance: Instance) -> None:
    """Decide whether the master accepts packets for its virtual addresses (Accept_Mode)."""
    if instance.priority == OWNER_PRIORITY:
        instance.accepts = True
    elif instance.accepts is None:
        instance.accepts = not instance.is_strict
    elif instance.accepts and instance.is_strict and instance.version == 2:
        instance.accepts = False
        instance.leave(
            "accept",
            "keepalived ignores it in strict mode with VRRP 2, so the ports are closed. "
            "To open them, remove host_ports",
        )


def _track_needed_links(instance: Instance) -> None:
    """Track the interfaces of routes and rules, as keepalived does.

    keepalived puts the instance into the fault state when one of these interfaces goes down.

    An interface that has virtual addresses needs no check. That interface gets a CARP group of its
    own, and a group always watches its interface.
    """
    watched = {address.interface for address in instance.addresses.values()}
    for interface, line in instance.needed_links.items():
        if interface not in watched:
            track = link_track(line, interface)
            instance.tracks[track.key] = track
    if not instance.tracks_carrier and watched - {instance.interface}:
        message = (
            "keepalived still watches the other interfaces of the addresses, "
            "but ignore_carrier covers them too. Add checks with link"
        )
        instance.leave("dont_track_primary", message)


def _report_peers(instance: Instance) -> None:
    """Report addresses at which the members cannot reach each other."""
    if set(instance.peers) == {instance.source}:
        instance.leave(
            "unicast_peer",
            "The only peer is this host, so the group uses multicast. "
            "Write the other hosts into `peers`",
        )
    virtual = {str(address.value.ip) for address in instance.addresses.values()}
    for keyword, addresses in (
        ("unicast_src_ip", [instance.source]),
        ("unicast_peer", instance.peers),
    ):
        for address in virtual.intersection(addresses):
            instance.leave(
                keyword,
                f"{address} is a virtual address, which a backup does not have. "
                "Use the own address of each host",
            )


def _report_invalid_instance(instance: Instance) -> None:
    """Report settings with which keepalived would not run the instance as written."""
    if "virtual_router_id" not in instance.lines:
        instance.leave(
            "virtual_router_id",
            "There is none, so keepalived does not run this instance. Check the new VHID",
        )
    if "interface" not in instance.lines:
        instance.leave(
            "interface",
            "There is none, so kubecarp chooses one by the addresses. "
            "Name it if that is not the right one",
        )
    if instance.is_strict and instance.peers:
        instance.leave(
            "unicast_peer",
            "keepalived refuses it in strict mode, but the group runs. Check whether it should",
        )
