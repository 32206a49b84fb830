"""The exceptions of the operator and of ``kubectl carp``."""


class OperatorError(Exception):
    """The base class of all expected errors. The message is meant for the user."""


class BadObject(OperatorError):
    """A Kubernetes object cannot be parsed. The message says which field is wrong, and why."""
