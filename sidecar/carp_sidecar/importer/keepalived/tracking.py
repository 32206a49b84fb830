"""Converts the scripts, processes and interfaces that a keepalived instance tracks.

For ``carp-sidecar import``, they become health checks and a fixed priority.

The two programs treat a failed check differently. keepalived adds weights to the priority. So the
address moves only if the sum falls below the priority of another host, and only if that host
preempts. In kubecarp, a failed check gives the host a penalty, called a demotion. Demotions are
compared before priorities, so the address always moves. The file of one host does not show whether
both rules give the same result. So we warn the user with ``leave()``, and state the priority that
another host would need.

A weight becomes a demotion of the same size, so hosts whose checks fail keep their order. But a
small demotion alone is only a preference, which maintenance outweighs. Users of keepalived write
small weights for checks that are vital, so the heaviest check is also marked as ``critical``. A
lighter one may well be a preference, and ``carp-sidecar check`` asks the user about it. No check is
marked if a notify script may start the service, because it then fails on every healthy backup.

A check with a ``role`` takes the host out of the election while it fails. Only a script without a
weight did that in keepalived, so only such a script gets a role. With a weight, some host always
had the address, and a notify script may have promoted its server afterwards. There the user
decides.
"""

from carp_protocol.fitness import FAILING_DEMOTION
from carp_sidecar.importer.keepalived.instance import OWNER_PRIORITY, Instance, Track


def apply_tracks(
    instance: Instance, shared: list[Track], *, allows_weights: bool, starts_service: bool = False
) -> None:
    """Set the instance's health checks, and the priority that it has while they all pass.

    A track is one tracked script, process or interface. ``shared`` are the tracks of the instance's
    ``vrrp_sync_group``. ``allows_weights`` is false in a sync group that lacks
    ``sync_group_tracking_weight``. ``starts_service`` is true if a script runs on a new master.
    """
    tracks = [
        track
        for track in instance.tracks.values()
        if _is_effective(instance, track, allows_weights=allows_weights)
    ]
    tracks = _merge_tracks(instance, tracks, shared)
    # A positive weight is added while its check passes, and a negative one while it fails. So a
    # failure always lowers the priority by the absolute value.
    total = instance.priority + sum(max(0, track.weight) for track in tracks)
    if instance.priority != OWNER_PRIORITY:
        instance.priority = min(total, OWNER_PRIORITY - 1)
    if total > instance.priority:
        message = (
            f"With its weights it is {total}, which keepalived cuts to {instance.priority}. "
            "Give each host another priority"
        )
        instance.leave("priority", message)
    # A track without a weight is the heaviest, but one of an interface says nothing of the service.
    of_service = (track for track in tracks if track.weight or "link" not in track.check)
    heaviest = max((abs(track.weight) or FAILING_DEMOTION for track in of_service), default=0)
    roles = {track.guess.role for track in tracks if not track.weight} - {None}
    for track in tracks:
        priority_loss = abs(track.weight)
        is_shared = track in shared
        if priority_loss:
            _report_difference(instance, track, total - priority_loss, is_shared=is_shared)
        # The groups of a sync group share their demotions, so only the first one runs the shared
        # checks.
        if not is_shared or instance.is_first_member:
            # Without a weight, a failed check takes the host out of the election.
            demotion = priority_loss or "Exclude"
            check = track.check | {"demotion": demotion}
            if 0 < priority_loss == heaviest < FAILING_DEMOTION and not starts_service:
                check["critical"] = True
                instance.report.critical_checks[track.check["name"]] = None
            # A group that tests two roles would be refused.
            if track.guess.role and not priority_loss and len(roles) == 1:
                check["role"] = track.guess.role.value
                instance.report.roles[track.check["name"]] = track.guess.role.value
            elif track.guess.is_suspected:
                question = _role_question(track, starts_service=starts_service)
                instance.report.leave(track.line, track.keyword, question)
            instance.health_checks.append(check)


def _role_question(track: Track, *, starts_service: bool) -> str:
    """Return what the user has to decide about a check that may test a role."""
    name, role = track.check["name"], track.guess.role
    setting = f'role = "{role.value}"' if role else 'role = "Primary" or "Replica"'
    finding = (
        f"{name} passes only on a {role.value.lower()}, so"
        if role
        else f"Does {name} pass only in one role, such as on the primary of a database? If so,"
    )
    problem = f"{finding} `status --check` fails on a healthy pair"
    if not track.weight:
        return f"{problem} until you add {setting} to the check"
    change = f"replace the check's demotion and critical with {setting}"
    if starts_service:
        return (
            f"{problem}. If a notify script promotes the server, give the check no role, because "
            f"a backup could then never take over. Otherwise {change}"
        )
    return (
        f"{problem}. To cure that, {change}. No host has the address then while none has the role"
    )


def _is_effective(instance: Instance, track: Track, *, allows_weights: bool) -> bool:
    """Return whether keepalived really uses a tracked check, and warn if it does not.

    keepalived also logs that it ignores the weight of an interface in a sync group, but in fact it
    applies that weight.
    """
    if track.weight and instance.priority == OWNER_PRIORITY:
        message = (
            "keepalived ignores a check with a weight at priority 255, so it is left out. "
            "To use it, lower the priority"
        )
    elif track.weight and track.keyword == "track_script" and not allows_weights:
        message = (
            "keepalived ignores a script with a weight in a vrrp_sync_group, so it is left out. "
            "To use it, remove the weight"
        )
    else:
        return True
    instance.report.leave(track.line, track.keyword, message)
    return False


def _merge_tracks(instance: Instance, own: list[Track], shared: list[Track]) -> list[Track]:
    """Merge the checks that an instance tracks with those that its sync group tracks.

    If both track the same object, the instance's track wins only if it has no weight.
    """
    tracks = {track.key: track for track in own}
    for track in shared:
        if track.key not in tracks or tracks[track.key].weight:
            tracks[track.key] = track
    # kubecarp always watches a group's own interface, so that needs no check.
    return [
        track
        for track in tracks.values()
        if track.check.get("link") != {"interface": instance.interface}
    ]


def _report_difference(
    instance: Instance, track: Track, failed_priority: int, *, is_shared: bool
) -> None:
    """Warn if keepalived might keep the address after a failure, where kubecarp moves it."""
    # The conditions that another host must meet before keepalived moves the address there.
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
        return
    message = (
        "If this check fails, "
        f"keepalived moves the address only to a host that {' and '.join(conditions)}. "
        "kubecarp moves it to any healthy host. Remove the check if the address should stay"
    )
    instance.report.leave(track.line, track.keyword, message)
