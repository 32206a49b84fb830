"""The entry point of ``kubectl carp``: the list of commands, the help, and error handling.

Every failure ends with one message and an exit code, and never with a traceback.
"""

import io
import os
import sys
from collections.abc import Sequence
from importlib import import_module

import click

from carp_common.runtime.output import escape_unencodable, printable
from carp_operator import __version__
from carp_operator.api.errors import OperatorError
from carp_operator.cli.access.session import FAILED, Session, cluster_options, plain_flags
from carp_operator.cli.completion import COMPLETE_COMMAND, COMPLETE_VARIABLE, complete
from carp_operator.cli.suggestions import with_options

PROGRAM = "kubectl carp"
# A shell reports a signal as 128 plus its number.
_INTERRUPTED = 130
_PIPE_CLOSED = 141
_UNREACHABLE_HINT = """\
Failover goes on without the API. If kubecarp serves that address, add
`--server https://NODE:6443` with a node's own address, and see
docs/how-to/troubleshooting.md#kubectl-does-not-reach-the-api
"""
_TRACEBACK_VARIABLE = "KUBECTL_CARP_TRACEBACK"

_COMMANDS = {
    "status": "show.status",
    "describe": "show.describe",
    "timeline": "show.timeline",
    "handover": "moves.handover",
    "balance": "moves.balance",
    "maintenance": "moves.maintenance",
    "drain": "moves.drain",
    "doctor": "checks.doctor",
    "reassign": "moves.reassign",
    "import": "importer.command",
    "rotate-key": "rotate_key",
    "render": "static.render",
    "static-pod": "static.static_pod",
    "completion": "completion",
    "version": "version",
}
"""The module of each command. Only the one that runs is imported, for a quick start."""

_HELP = """Shows the state of your CarpGroups, and moves their virtual IP addresses when you ask it
to.

Failover does not depend on this command. It reads from the API server, and requests changes through
annotations, which the operator applies. `render` and `static-pod` need no cluster. """
_EPILOG = f"""\b
exit codes:
  0     done
  1     the command failed, or something needs attention
        (status --check, drain --simulate, maintenance on, import)
  2     wrong usage, or manifests that cannot run

\b
files:
  ~/.kube/config       the cluster, unless $KUBECONFIG or --kubeconfig names another
  /etc/kubecarp/key    on each node of a static group, its key (render, static-pod)

\b
environment:
  KUBECONFIG               kubeconfig files, separated by colons
  NO_COLOR                 no colour on a terminal, if set
  {_TRACEBACK_VARIABLE}   show where an error comes from, if set; for reports of bugs

\b
examples:
  kubectl carp status                         the screen to begin with
  kubectl carp status --watch                 the same, live
  kubectl carp describe intranet              everything about one group
  kubectl carp timeline intranet              what happened in its last failover
  kubectl carp handover intranet --to node-b  move its addresses now
  kubectl carp maintenance node-a on          before work on a node
  kubectl carp balance                        share the groups evenly among the nodes
  kubectl carp drain --simulate node-a        what would move where
  kubectl carp doctor 192.0.2.10              does the network allow this address?
  kubectl carp import > pools.yaml            the pools of MetalLB, kube-vip or Cilium
  kubectl carp render -f carpgroup.yaml --node cp-1=10.0.0.11/24 --node cp-2=10.0.0.12/24 -o static

`kubectl carp COMMAND --help` says more about a command.
"""


class _LazyGroup(click.Group):
    """A click group that imports a command only when it is needed."""

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002  click's interface
        return list(_COMMANDS)

    def get_command(
        self,
        ctx: click.Context,  # noqa: ARG002
        cmd_name: str,
    ) -> click.Command | None:
        if cmd_name not in _COMMANDS:
            return None
        command: click.Command = import_module(f"carp_operator.cli.{_COMMANDS[cmd_name]}").command
        return command


@click.group(
    cls=_LazyGroup,
    help=_HELP,
    epilog=_EPILOG,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 120},
)
@cluster_options(hidden=False)
@click.version_option(__version__, prog_name=PROGRAM)
@click.pass_context
def carp(context: click.Context) -> None:
    """The root command. It creates the ``Session`` that the other commands share."""
    context.ensure_object(Session)


def main(argv: Sequence[str] | None = None, session: Session | None = None) -> int:
    """Run one command, and return its exit code."""
    escape_unencodable(sys.stdout, sys.stderr)
    words = plain_flags(sys.argv[1:] if argv is None else argv)
    if words[:1] == [COMPLETE_COMMAND]:
        return complete(carp, words[1:])
    session = session or Session()
    try:
        code = carp.main(
            words,
            prog_name=PROGRAM,
            complete_var=COMPLETE_VARIABLE,
            standalone_mode=False,
            obj=session,
        )
        sys.stdout.flush()  # A closed pipe has to fail here, where we catch it, and not at exit.
        return code if isinstance(code, int) else 0
    except click.ClickException as error:
        # The message may quote what the user typed, so we escape its control characters.
        output = io.StringIO()
        error.show(output)
        lines = with_options(output.getvalue(), session).split("\n")
        sys.stderr.write("\n".join(map(printable, lines)))
        return error.exit_code
    except OperatorError as error:
        is_api_error = hasattr(error, "status")
        exit_code = session.api_exit_code if is_api_error else FAILED
        code = _fail(error, with_options(_error_message(error, session), session), exit_code)
        if _is_unreachable(error):
            sys.stderr.write(_UNREACHABLE_HINT)
        return code
    except (KeyboardInterrupt, click.Abort):
        return _INTERRUPTED
    except BrokenPipeError:
        # The reader has closed the pipe, as `head` does. We redirect stdout, because Python would
        # print another error when it flushes at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return _PIPE_CLOSED
    except Exception as error:  # noqa: BLE001  a user gets a message, never a traceback
        return _fail(
            error,
            f"this is a bug, please report it: {type(error).__name__}: "
            f"{error} (set {_TRACEBACK_VARIABLE}=1 to see where)",
        )


def _fail(error: Exception, message: str, code: int = FAILED) -> int:
    if os.environ.get(_TRACEBACK_VARIABLE):
        raise error
    sys.stderr.write(f"{PROGRAM}: {printable(message)}\n")
    return code


def _is_unreachable(error: OperatorError) -> bool:
    return getattr(error, "reason", "") == "Unreachable"


def _error_message(error: OperatorError, session: Session) -> str:
    """Return the message for the user.

    If the API server is unreachable, the libraries wrap the cause in several layers of text. We
    replace those with the message of the innermost OSError.
    """
    is_explained = error.__cause__ is None or hasattr(error.__cause__, "status")
    if not _is_unreachable(error) or is_explained:
        return str(error).replace(".;", ";")
    cause: BaseException | None = error
    detail = ""
    while cause is not None:
        if isinstance(cause, OSError) and cause.strerror:
            detail = f": {cause.strerror}"
        cause = cause.__cause__ or cause.__context__
    return f"the API server {session.cluster.server} cannot be reached{detail}"
