"""The spellings of KIND in kubectl's KIND/NAME, and what ``-n`` does to a name."""

from collections.abc import Collection

import click

from carp_operator.api.group import read_addresses

GROUP_KINDS = ("carp", "carpgroup", "carpgroups", "carpgroup.kubecarp.io")
POOL_KINDS = ("carppool", "carppools", "carppool.kubecarp.io")
SERVICE_KINDS = ("service", "services", "svc")


def without_kind(word: str, kinds: Collection[str]) -> str:
    """Return the NAME of KIND/NAME if KIND is one of ``kinds``, and otherwise ``word``."""
    kind, slash, name = word.partition("/")
    return name if slash and kind.lower() in kinds else word


def in_namespace(namespace: str, word: str) -> str:
    """Return NAMESPACE/NAME for the name of a Service. Raises UsageError for anything else."""
    name = without_kind(word, (*SERVICE_KINDS, namespace))
    if "/" in name or read_addresses([name.strip("[]")]):
        raise click.UsageError(f"{word} is no Service in the namespace {namespace}; leave -n out")
    return f"{namespace}/{name}"
