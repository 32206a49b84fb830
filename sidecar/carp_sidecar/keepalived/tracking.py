"""What an instance of keepalived tracks, as health checks and a priority. No IO.

keepalived adds weights to the priority, so a failed check moves the address only if the sum falls below the priority of another host, and
only if that host preempts. kubecarp compares demotions before priorities, so a failed check always moves it. The file of one host does
not show whether both rules agree. Therefore the report names the priority that another host needs.
"""

__all__ = ["apply_tracks"]

from carp_sidecar.keepalived.instance import OWNER_PRIORITY, Instance, Track


def apply_tracks(instance: Instance, shared: list[Track], *, allows_weights: bool) -> None:
    """Set the health checks, and the priority that the instance has while they pass. ``shared``: the tracks of its sync group."""
    tracks = [
        track
        for track in instance.tracks.values()
        if _counts(instance, track, allows_weights=allows_weights)
    ]
    tracks = _merged(instance, tracks, shared)
    # A positive weight counts while its check passes, and a negative one while it fails. So a failure always costs its absolute value.
    total = instance.priority + sum(max(0, track.weight) for track in tracks)
    if instance.priority != OWNER_PRIORITY:
        instance.priority = min(total, OWNER_PRIORITY - 1)
    if total > instance.priority:
        why = f"With its weights it is {total}, which keepalived cuts to {instance.priority}. Give each host another priority"
        instance.leave("priority", why)
    for track in tracks:
        cost = abs(track.weight)
        is_shared = track in shared
        if cost and (why := _difference(instance, total - cost, is_shared=is_shared)):
            instance.report.leave(track.line, track.keyword, why)
        # The groups of a sync group share their demotions, so one of them runs the checks of all.
        if not is_shared or instance.is_first_member:
            demotion = (
                cost or "Exclude"
            )  # Without a weight, the instance fails together with the check.
            instance.health_checks.append(track.check | {"demotion": demotion})


def _counts(instance: Instance, track: Track, *, allows_weights: bool) -> bool:
    """keepalived also logs that it ignores the weight of an interface in a sync group, but it applies that one."""
    if track.weight and instance.priority == OWNER_PRIORITY:
        why = "keepalived ignores a check with a weight at priority 255, so it is left out. To use it, lower the priority"
    elif track.weight and track.keyword == "track_script" and not allows_weights:
        why = "keepalived ignores a script with a weight in a vrrp_sync_group, so it is left out. To use it, remove the weight"
    else:
        return True
    instance.report.leave(track.line, track.keyword, why)
    return False


def _merged(instance: Instance, own: list[Track], shared: list[Track]) -> list[Track]:
    """If instance and sync group track the same thing, a track without a weight wins, and otherwise that of the sync group."""
    tracks = {track.key: track for track in own}
    for track in shared:
        if track.key not in tracks or tracks[track.key].weight:
            tracks[track.key] = track
    # A group always watches its own interface.
    return [
        track
        for track in tracks.values()
        if track.check.get("link") != {"interface": instance.interface}
    ]


def _difference(instance: Instance, failed_priority: int, *, is_shared: bool) -> str:
    """When keepalived keeps an address that kubecarp moves; empty if it never does."""
    conditions = []
    if failed_priority > 1:
        conditions.append(f"has a priority above {failed_priority} with its weights")
    if not instance.preempts:
        conditions.append("does not have nopreempt")
    if instance.preemption_delay_s:
        conditions.append("has waited for its preempt_delay")
    if instance.sync_group and not is_shared:
        conditions.append("is better in all instances of the vrrp_sync_group")
    if not conditions:
        return ""
    return (
        f"If this check fails, keepalived moves the address only to a host that {' and '.join(conditions)}. "
        "kubecarp moves it to any healthy host. Remove the check if the address should stay"
    )
