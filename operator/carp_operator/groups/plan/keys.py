"""Creates the keys with which a group signs its adverts, and rotates them without downtime.

A rotation has three steps, and each begins only when every member has applied the previous step:

    accept   all members sign with the old key and accept both
    send     all members sign with the new key and accept both
    drop     the old key is removed

So no member ever signs with a key that another member would reject. The ring itself shows the
current step. With one key, no rotation is in progress. With two keys, the step is ``accept`` if the
old key signs, and ``send`` if the new key signs. An operator that restarts between two steps
therefore continues where it stopped.
"""

import hashlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace

from carp_common.documents.group_entry import GroupEntry
from carp_operator.api.group import CarpGroup
from carp_operator.api.names import key_ring_name
from carp_operator.api.reasons import Reason
from carp_operator.groups.world import KeyRing, Refusal, World, key_number
from carp_protocol.packets.auth import PASSWORD_LENGTH
from carp_protocol.settings.config import Mode
from carp_protocol.settings.reader import read_key
from carp_protocol.settings.user_text import secret_bytes

_FIELDS = {Mode.STRICT: ("key",), Mode.COMPATIBLE: ("password", "key")}
KEY_FIELDS = frozenset({"key", "password"})
"""The only data fields of a user's Secret that the operator reads."""


def source_key(
    group: CarpGroup, secrets: Mapping[str, Mapping[str, bytes]], ring: KeyRing | None = None
) -> bytes | Refusal | None:
    """Return the key from the Secret that the group refers to, in the format of a key ring.

    Return None if the group has no ``secretRef``, and a Refusal if the group cannot get usable
    keys. ``ring`` is the group's current key ring.
    """
    ring_name = key_ring_name(group.name)
    # ``secrets`` contains only the Secrets that users have created. The operator's own Secrets are
    # read as key rings instead.
    if ring_name in secrets:
        message = (
            f"Secret {ring_name} is not the operator's, and the group's keys need this name; "
            "delete it, or name the group otherwise"
        )
        return Refusal(Reason.SECRET_TAKEN, message)
    if ring is not None and ring.owner == group.uid and not ring.is_usable:
        message = (
            f"Secret {ring_name} has no entry {ring.sign!r}, which should sign; restore it, or "
            "delete it to have a new key made"
        )
        return Refusal(Reason.UNREADABLE, message)
    if group.secret is None:
        return None
    secret = secrets.get(group.secret)
    if secret is None:
        return Refusal(
            Reason.SECRET_NOT_FOUND,
            f"Secret {group.secret} is not in the operator's namespace; create it there, or leave "
            "secretRef out to have a key made",
        )
    return _key_in(secret, group)


def _key_in(secret: Mapping[str, bytes], group: CarpGroup) -> bytes | Refusal:
    """Read the key in a user's Secret: a Strict key as hex digits, a Compatible password as is."""
    fields = _FIELDS[group.mode]
    data = next((secret_bytes(secret[name]) for name in fields if name in secret), None)
    if data is None:
        return Refusal(
            Reason.KEY_MISSING, f"Secret {group.secret} has no entry {' or '.join(fields)}; add it"
        )
    try:
        key = read_key(data, group.mode)
        if group.mode is Mode.COMPATIBLE:
            _check_text(key)
    except ValueError as error:
        # ``read_key`` raises the same error for every problem, but a password that is too long has
        # its own reason code.
        password = data.split(b"\n", 1)[0].strip(b"\r")
        too_long = group.mode is Mode.COMPATIBLE and len(password) > PASSWORD_LENGTH
        return Refusal(
            Reason.KEY_TOO_LONG if too_long else Reason.KEY_INVALID,
            f"Secret {group.secret}: {error}",
        )
    return key.hex().encode() if group.mode is Mode.STRICT else key


def _check_text(password: bytes) -> None:
    """Raise ValueError unless the password is text, the form in which the nodes receive it."""
    try:
        printable = "\0" not in password.decode()
    except UnicodeDecodeError:
        printable = False
    if not printable:
        raise ValueError(
            "the password is not UTF-8 text without NUL; choose another one, or use Strict mode"
        )


def next_ring(
    group: CarpGroup,
    ring: KeyRing | None,
    source: bytes | None,
    *,
    known: frozenset[str],
    settled: bool,
    make: Callable[[], bytes],
) -> KeyRing | None:
    """Return the key ring after its next step, or None if it does not change.

    ``source`` is the key from the user's Secret, if there is one. ``known`` contains the names of
    the keys that members may still have, so that a name is never reused for a different key.
    ``settled`` says that every member runs the current ring. ``make`` returns a new random key.
    """
    if ring is not None and source is None and _is_restored(ring, group):
        return replace(ring, owner=group.uid)
    if ring is None or not ring.is_usable or ring.owner != group.uid:
        name = _new_name(known | (ring.keys.keys() if ring else frozenset()))
        return KeyRing(
            sign=name, keys={name: source or make()}, rotated_for=group.rotate_key, owner=group.uid
        )
    if len(ring.keys) == 1:
        return _begin_rotation(group, ring, source, known, make)
    if not settled:
        return None
    if ring.sign != ring.newest:
        return replace(ring, sign=ring.newest)
    return replace(ring, keys={ring.sign: ring.keys[ring.sign]})


def _is_restored(ring: KeyRing, group: CarpGroup) -> bool:
    """Return whether the ring comes from a backup, and has keys that the group can use.

    A restore drops the owner of the Secret. The ring of a deleted group still names that group
    until the garbage collector removes it.
    """
    if ring.owner or not ring.is_usable:
        return False
    try:
        for key in ring.keys.values():
            read_key(key, group.mode)
    except ValueError:
        return False
    return True


def _begin_rotation(
    group: CarpGroup,
    ring: KeyRing,
    source: bytes | None,
    names_in_use: frozenset[str],
    make: Callable[[], bytes],
) -> KeyRing | None:
    """Add a new key if the user's Secret has changed, or if the user has requested a rotation."""
    is_requested = group.rotate_key != ring.rotated_for and bool(group.rotate_key)
    source_changed = source is not None and source != ring.keys[ring.sign]
    # A key from the user's Secret is rotated only by changing that Secret.
    if not source_changed and (source is not None or not is_requested):
        return None
    name = _new_name(names_in_use | ring.keys.keys())
    return replace(ring, keys={**ring.keys, name: source or make()}, rotated_for=group.rotate_key)


@dataclass(frozen=True, slots=True)
class NodeKeys:
    """The keys that one node needs for its groups."""

    public_key: str = ""
    """The node's public key, with which the operator encrypts the keys."""
    keys: Mapping[tuple[str, str], bytes] = field(default_factory=dict, repr=False)
    """The keys, by the UID of their CarpGroup and their name in its ring."""
    rings: frozenset[str] = frozenset()
    """The versions of the Secrets that the keys come from."""

    @property
    def version(self) -> str:
        """A digest that changes with the keys but reveals nothing about them.

        It is empty if the node needs no keys.
        """
        parts = [
            self.public_key,
            *sorted(self.rings),
            *(f"{owner}/{name}" for owner, name in sorted(self.keys)),
        ]
        return hashlib.sha256(" ".join(parts).encode()).hexdigest()[:16] if self.keys else ""


def keys_for(world: World, node: str, entries: Iterable[GroupEntry]) -> NodeKeys:
    """Return the keys that a node needs to run ``entries``, the groups in its CarpNode.

    The result is empty until the node has reported a public key.
    """
    carp_node = world.carp_nodes.get(node)
    if carp_node is None or not carp_node.public_key:
        return NodeKeys()
    keys = {}
    ring_versions = set()
    for entry in entries:
        ring = world.rings.get(entry["name"])
        authentication = entry["authentication"]
        if ring is None or ring.owner != authentication.get("owner"):
            continue
        needed = {authentication["sign"], *authentication.get("accept", ())}
        for name in needed & ring.keys.keys():
            keys[ring.owner, name] = ring.keys[name]
            ring_versions.add(f"{ring.owner}@{ring.version}")
    return NodeKeys(carp_node.public_key, keys, frozenset(ring_versions))


def _new_name(taken: frozenset[str] | set[str]) -> str:
    return f"key-{max(map(key_number, taken), default=0) + 1}"
