"""Lets kubectl choose the cluster and the user, and carry the plugin's requests.

kubectl has many rules for merging kubeconfigs, for its options, for credential plugins, proxies and
pods, and a copy of those rules would differ somewhere. So the plugin has none. It runs
``kubectl proxy`` on a Unix socket in a private folder, and never sees a credential.
"""

import atexit
import contextlib
import os
import re
import select
import shutil
import subprocess
import tempfile
import threading
import tty
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from io import BufferedReader
from pathlib import Path
from typing import cast

import msgspec

from carp_common.documents.json_types import Json
from carp_common.documents.schema import Document
from carp_operator.api.errors import OperatorError

_START_TIMEOUT_S = 30.0
_POD_TOKEN = Path("/var/run/secrets/kubernetes.io/serviceaccount/token")
_LOG_LINE = re.compile(
    rb"(?m)^[EIW]\d{4} [\d:.]+ +\d+ (?:proxy\w*|upgradeaware|exec|cert_rotation|transport)\.go:"
    rb"(?:.*getting credentials(?s:.*)|.*\n?)"
)
"""An entry of the proxy's log. That about a missing credential plugin has several lines.

A credential plugin may log in the same format, so the name of the source file distinguishes them.
"""
_HEALTH_CHECK = {"HTTP2_READ_IDLE_TIMEOUT_SECONDS": "5", "HTTP2_PING_TIMEOUT_SECONDS": "5"}
"""Makes kubectl drop the connection to a dead API server after 10 s, instead of 45 s."""
_CLEAN_UP = 'read -r _; kill -s TERM -- "-$1" || kill "$1"; command -p rm -r "$2"'
"""Waits for the end of its input, which comes however the plugin ends, even with SIGKILL."""

# The user's kuberc may give these options other defaults. We do not switch it off, because it also
# says which credential plugins may run. The proxy's filter is against browsers, which cannot reach
# a Unix socket, and the socket excludes any port but the default one.
_VIEW = ("config", "view", "--output=json", "--minify=false", "--raw=false", "--flatten=false")
_PROXY = (
    "proxy",
    "--append-server-path",
    "--port=8001",
    "--api-prefix=/",
    "--www=",
    "--disable-filter",
)
EXEC = ("exec", "--stdin=false", "--tty=false")

Options = Mapping[str, Sequence[str]]
"""The values of kubectl's options, by their names without the dashes."""


class NoCluster(OperatorError):
    """It is not certain which cluster kubectl would talk to."""

    status = 0

    def __init__(self, cause: str) -> None:
        super().__init__(f"no cluster to talk to: {cause}")


@dataclass(frozen=True, slots=True)
class Target:
    """The cluster that kubectl talks to."""

    server: str
    context: str = ""
    may_log_in: bool = False
    """Whether a credential plugin runs before the first request, and may wait for the user."""

    def __str__(self) -> str:
        return f"context {self.context} at {self.server}" if self.context else self.server


def arguments(options: Options) -> list[str]:
    """Return the options as arguments for kubectl."""
    return [f"--{name}={value}" for name, values in options.items() for value in values]


def program() -> str:
    """Return the kubectl that has started the plugin if it says so, or else that of the PATH."""
    path = os.environ.get("KUBECTL_PATH", "")
    # kubectl resolves links, and k3s acts as kubectl only under that name.
    is_kubectl = Path(path).name.startswith("kubectl") or Path(path).name == "oc"
    return (is_kubectl and shutil.which(path)) or "kubectl"


def is_installed() -> bool:
    """Whether there is a kubectl to run."""
    return shutil.which(program()) is not None


def require_plain_pod(options: Options) -> None:
    """Raise NoCluster unless kubectl would certainly use the pod's ServiceAccount.

    That is the only case in which the plugin works without kubectl, as in the operator's pod.
    """
    has_kubeconfig = os.environ.get("KUBECONFIG") or os.access(
        os.path.expanduser("~/.kube/config"),  # noqa: PTH111  Path raises if there is no home
        os.F_OK,
    )
    if options or has_kubeconfig or not _server_of_pod():
        raise NoCluster("kubectl is not in the PATH, and the plugin connects through it; add it")


class _Context(Document):
    cluster: str = ""
    user: str = ""


class _Cluster(Document):
    server: str = ""


class _Entry(Document):
    """An item of any list of a kubeconfig. It has its name and one other field."""

    name: str = ""
    context: _Context = _Context()
    cluster: _Cluster = _Cluster()
    user: Json = {}  # noqa: RUF012 - msgspec copies it


class _Kubeconfig(Document, rename="kebab"):
    current_context: str = ""
    contexts: list[_Entry] | None = None
    clusters: list[_Entry] | None = None
    users: list[_Entry] | None = None


def find_target(options: Options) -> Target:
    """Ask kubectl for its merged kubeconfig, which it prints without secrets. Raises NoCluster."""
    view = _view(arguments({"kubeconfig": options.get("kubeconfig", ())}))
    chosen = {name: values[-1] for name, values in options.items()}
    name = chosen.get("context") or view.current_context
    context = _entry(view.contexts, name).context
    cluster = _entry(view.clusters, chosen.get("cluster") or context.cluster).cluster
    user = _entry(view.users, chosen.get("user") or context.user).user
    if server := chosen.get("server") or cluster.server:
        if "://" not in server:  # kubectl would use plain HTTP, and its proxy does not start.
            raise NoCluster(f"the server {server} is not a URL; write https://{server}")
        return Target(server.rstrip("/"), name, may_log_in="exec" in user)
    # With a user or further options, kubectl may ignore the pod and try localhost.
    if not user and options.keys() <= {"kubeconfig"} and (server := _server_of_pod()):
        return Target(server)
    if (file := chosen.get("kubeconfig")) and not Path(file).exists():
        raise NoCluster(f"the kubeconfig {file} does not exist")
    if name and not _entry(view.contexts, name).name:
        raise NoCluster(f"there is no context {name}; see `kubectl config get-contexts`")
    if name:
        raise NoCluster(
            f"the kubeconfig has no server for the context {name}"
            + (f" and the cluster {chosen['cluster']}" if "cluster" in chosen else "")
            + "; see `kubectl config get-contexts`"
        )
    raise NoCluster("kubectl has no current context; set KUBECONFIG, or add --context")


def _view(options: Sequence[str]) -> _Kubeconfig:
    try:
        done = subprocess.run(
            [program(), *options, *_VIEW],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_START_TIMEOUT_S,
            check=False,
        )
        if done.returncode:
            raise NoCluster(_message(done.stderr))
        return msgspec.json.decode(done.stdout, type=_Kubeconfig)
    except (OSError, msgspec.DecodeError, subprocess.TimeoutExpired) as error:
        raise NoCluster(f"`kubectl config view` has failed: {error}") from error


def _entry(entries: Sequence[_Entry] | None, name: str) -> _Entry:
    return next((entry for entry in entries or () if entry.name == name), _Entry())


def _server_of_pod() -> str:
    host = os.environ.get("KUBERNETES_SERVICE_HOST")
    port = os.environ.get("KUBERNETES_SERVICE_PORT")
    if not (host and port and os.access(_POD_TOKEN, os.F_OK)):
        return ""
    return f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"


@dataclass(frozen=True, slots=True)
class Proxy:
    """A running ``kubectl proxy``."""

    socket: str
    pid: int
    may_log_in: bool

    def is_logging_in(self) -> bool:
        """Whether a credential plugin may be running. Only Linux lists the child processes."""
        if not self.may_log_in:
            return False
        try:
            children = [
                one.read_text() for one in Path(f"/proc/{self.pid}").glob("task/*/children")
            ]
        except OSError:
            return True
        return not children or any(children)


def start_proxy(options: Options, target: Target) -> Proxy:
    """Start a proxy that ends with this process. Raises NoCluster.

    kubectl can be a script that runs the real program as a child, so its whole process group has
    to end. It gets its own group unless a credential plugin may need the terminal.
    """
    try:
        folder = tempfile.mkdtemp(prefix="kubectl-carp-")
        path = f"{folder}/api"
        # A credential plugin may ask the user for a password, and may insist on a terminal.
        errors, their_errors = _terminal() if target.may_log_in and os.isatty(2) else os.pipe()
        proxy = subprocess.Popen(
            [program(), *arguments(options), *_PROXY, f"--unix-socket={path}"],
            stdin=None if target.may_log_in else subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=their_errors,
            env=_HEALTH_CHECK | dict(os.environ),
            start_new_session=not target.may_log_in,
        )
        os.close(their_errors)
        cleaner = subprocess.Popen(
            ["/bin/sh", "-c", _CLEAN_UP, "sh", str(proxy.pid), folder],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
    except OSError as error:
        raise NoCluster(f"`kubectl proxy` does not start: {error}") from error
    atexit.register(_stop, proxy, cleaner)
    output = cast("BufferedReader", proxy.stdout)
    if not select.select([output], [], [], _START_TIMEOUT_S)[0]:
        raise NoCluster(f"`kubectl proxy` has not started within {_START_TIMEOUT_S:g} s")
    line = output.read1()  # It prints one line when it listens.
    if not line:
        raise NoCluster(_message(_read(errors)))
    if line.startswith(b"Please enter Username"):
        raise NoCluster(
            f"you are not logged in: the kubeconfig has no credentials for {target}; "
            "log in, or choose another user with --user or --context"
        )
    threading.Thread(target=_relay, args=(errors,), daemon=True).start()
    return Proxy(path, proxy.pid, target.may_log_in)


def _terminal() -> tuple[int, int]:
    """Return both ends of a pseudo-terminal that changes no byte."""
    reader, writer = os.openpty()
    tty.setraw(writer)
    return reader, writer


def _read(errors: int) -> bytes:
    with contextlib.suppress(OSError):  # A pseudo-terminal ends with an error.
        return os.read(errors, 65536)
    return b""


def _stop(proxy: "subprocess.Popen[bytes]", cleaner: "subprocess.Popen[bytes]") -> None:
    with proxy, cleaner:  # Closes the pipes and waits, for the cleaner first.
        proxy.kill()


def _relay(errors: int) -> None:
    """Show the prompts of a credential plugin, without kubectl's log of failed requests."""
    while text := _read(errors):
        os.write(2, _LOG_LINE.sub(b"", text))


def _message(errors: bytes) -> str:
    text = _LOG_LINE.sub(b"", errors).decode(errors="replace").removeprefix("error: ")
    return " ".join(text.split()) or "kubectl has failed without a message"
