"""The exceptions of ``carp-agent``, which talks to the API server and to the sidecar.

Messages end up in logs and in Kubernetes objects, so they never contain a key or a token.
"""


class AgentError(Exception):
    """The base class of all exceptions that this package raises on purpose."""


class UsageError(AgentError):
    """The command line or the environment is invalid. The message says how to correct it."""


class BadResponse(AgentError):
    """The API server or the sidecar sent a malformed response."""


class BadNode(AgentError):
    """A group in the node's CarpNode object cannot be converted to the sidecar's format.

    The message goes into the CarpNode's status.
    """


class ApiError(AgentError):
    """A request to the API server failed.

    ``sentence`` is the message. ``status`` is the HTTP status, or 0 if there was no response.
    ``unreachable`` means that no connection could be made. ``retry_after_s`` is the value of the
    Retry-After header.
    """

    def __init__(
        self,
        sentence: str,
        *,
        status: int = 0,
        unreachable: bool = False,
        retry_after_s: float = 0.0,
    ) -> None:
        super().__init__(sentence)
        self.status = status
        self.unreachable = unreachable
        self.retry_after_s = retry_after_s


class ResponseTooLarge(ApiError):
    """A response or a watch event exceeds the size limit. Repeating the request does not help."""


class SidecarGone(AgentError):
    """The sidecar does not respond on its control socket.

    The message gives the cause. It is empty if the sidecar is simply not running.
    """


class SidecarRefused(AgentError):
    """The sidecar rejected a command. ``problems`` holds its error messages."""

    def __init__(self, problems: list[str]) -> None:
        super().__init__("; ".join(problems))
        self.problems = problems
