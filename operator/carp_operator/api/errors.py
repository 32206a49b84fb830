"""The exceptions of the operator and of ``kubectl carp``."""

from collections.abc import Iterator
from contextlib import contextmanager

from carp_common.documents.schema import PARSE_ERRORS


class OperatorError(Exception):
    """The base class of all expected errors. The message is meant for the user."""


class BadObject(OperatorError):
    """A Kubernetes object cannot be parsed. The message says which field is wrong, and why."""


@contextmanager
def parsing(what: str) -> Iterator[None]:
    """Turn the errors of a malformed object into BadObject, so that it stops no other object."""
    try:
        yield
    except PARSE_ERRORS as error:
        raise BadObject(f"{what} cannot be read: {describe_error(error)}") from error


def describe_error(error: Exception) -> str:
    """Format an exception. Except for a ValueError, the message is clear only with the type."""
    return str(error) if isinstance(error, ValueError) else f"{type(error).__name__}: {error}"
