"""The codes that go with the messages in a status, so that no program has to recognise a text."""

from enum import StrEnum


class Code(StrEnum):
    """What kind of thing a message says. A reader treats an unknown code as ``OTHER``."""

    OTHER = "Other"
    CONFIGURED = "Configured"
    """It only repeats a setting of the user."""
    REFUSED_ENTRY = "RefusedEntry"
    """It repeats an error in the configuration of the group."""
    INTERFACE_MAC = "InterfaceMac"
    RECOVERING = "Recovering"
    MASTER_CANNOT_SERVE = "MasterCannotServe"
    UNLISTED_MEMBER = "UnlistedMember"
    """A member of a unicast group is missing from a list of peers."""
    NO_PEER = "NoPeer"
    """The client list lacks another member, which reports the cause itself."""
    NOT_RUNNING = "NotRunning"
    """The detour hangs or has exited."""
    IPVS = "Ipvs"
    """The detour is off, because kube-proxy uses IPVS."""
    CILIUM_ALONE = "CiliumAlone"
    """The detour is off, because Cilium has replaced kube-proxy."""


_OLD_BEGINNINGS = {
    "priority 0:": Code.CONFIGURED,
    "as configured": Code.CONFIGURED,
    "group[": Code.REFUSED_ENTRY,
    "answers from the MAC of the interface": Code.INTERFACE_MAC,
    "this host is recovering": Code.RECOVERING,
    "the master cannot serve": Code.MASTER_CANNOT_SERVE,
    "no backup has the list": Code.NO_PEER,
    "no master is known": Code.NO_PEER,
    "it has not started yet": Code.NO_PEER,
    "carp-detour hangs": Code.NOT_RUNNING,
}
"""How the messages of the releases up to 0.6.0 begin, which have no codes. Never add to this."""
_OLD_PROXY_BEGINNINGS = {
    "kube-proxy uses IPVS": Code.IPVS,
    "Cilium runs without kube-proxy": Code.CILIUM_ALONE,
}
"""How the reasons of a detour begin that 0.7.0 reports as ``OTHER``."""


def code_of(message: str, reported: str | None) -> str:
    """Return the code that was reported with a message, or else translate an old message."""
    old = (code for start, code in _OLD_BEGINNINGS.items() if message.startswith(start))
    return reported or next(old, Code.OTHER)


def detour_code_of(reason: str, reported: str | None) -> str:
    """Return the code that a detour reported with its reason, or else translate an old reason."""
    code = code_of(reason, reported)
    old = (new for start, new in _OLD_PROXY_BEGINNINGS.items() if reason.startswith(start))
    return next(old, code) if code == Code.OTHER else code


def lacks_processor_time(message: str, condition: str) -> bool:
    """Return whether a logged warning is about a starved sidecar. 0.7.0 reports no condition."""
    return condition == "processor" or message.startswith("the sidecar lacks processor time")
