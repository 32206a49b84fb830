"""The command line of ``carp-sidecar``: its arguments, help texts and exit codes.

The commands are implemented elsewhere. Each is imported only when it runs, so that the daemon does
not load the code of the other commands.
"""

import argparse
import gc
import os
import sys
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any

from carp_common.runtime.output import escape_unencodable, printable
from carp_protocol.errors import CarpError, ConfigError
from carp_protocol.settings.config import DEFAULT_CONTROL_SOCKET
from carp_sidecar import __version__

if TYPE_CHECKING:  # That module imports socket, which `key` and `check` do not need.
    from carp_sidecar.guardian.supervisor import GuardianConnection

_PROGRAM = "carp-sidecar"
_VERSION = f"{_PROGRAM} {__version__}"
_DEFAULT_CONFIG = "/etc/kubecarp/sidecar.toml"
_KEEPALIVED_CONFIG = "/etc/keepalived/keepalived.conf"
_EXIT_FAILED = 1
_EXIT_USAGE = 2
_EXIT_INTERRUPTED = 130  # 128 + SIGINT, as a shell reports it
_EXIT_PIPE_CLOSED = 141  # 128 + SIGPIPE
_INVALID_GID = 2**32 - 1
"""The group ID ``(gid_t) -1``, for which chown(2) leaves the group unchanged."""

_DESCRIPTION = """\
Moves virtual IP addresses between Linux hosts. The hosts elect the master of each
address with CARP, and another host takes over when the master dies.

`run` is the daemon. `status`, `watch`, `handover`, `demote`, `undemote`, `resign`
and `reload` use the control socket of the daemon on this host. The other commands
need no daemon."""

_EPILOG = f"""\
exit codes:
  0    done
  1    the command failed: no daemon answers, or it refused
  2    bad usage, or a configuration that cannot run

files:
  {_DEFAULT_CONFIG:<32} the configuration (a name that ends in .json is read as JSON)
  {DEFAULT_CONTROL_SOCKET:<32} the control socket
  /var/lib/kubecarp                state that survives restarts

environment:
  NO_COLOR    no colour on a terminal, if set

examples:
  carp-sidecar demo                       watch an address survive the failure of its host
  carp-sidecar import keepalived.conf     the same configuration for kubecarp
  carp-sidecar import config.xml --join   a backup for the addresses of OPNsense or pfSense
  carp-sidecar check                      what would run, or every problem of the configuration
  carp-sidecar run                        run in the foreground, for systemd and containers
  carp-sidecar status                     the groups of this host, and where their masters are
  carp-sidecar handover intranet          move the group intranet to the next host
  carp-sidecar demote '*' --exclude       before maintenance: leave every group
  carp-sidecar undemote '*'               after it
  (umask 077; set -C; carp-sidecar key > /etc/kubecarp/key)

`carp-sidecar COMMAND --help` says more about a command."""


def build_parser(
    command: str = "",
) -> tuple[argparse.ArgumentParser, dict[str, argparse.ArgumentParser]]:
    """Return the argument parser, and the parsers of its commands by name.

    If ``command`` is ``run``, the client and diagnostic commands are left out, because building
    their parsers delays the start of the daemon by some milliseconds.
    """
    parser = argparse.ArgumentParser(
        _PROGRAM,
        description=_DESCRIPTION,
        epilog=_EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--version", action="version", version=_VERSION)
    commands = parser.add_subparsers(
        prog=_PROGRAM, dest="command", metavar="COMMAND", required=True, title="commands"
    )
    _add_local_commands(commands)
    if command != "run":
        _add_client_commands(commands)
        _add_diagnostic_commands(commands)
    return parser, dict(commands.choices)


_Commands = Any
"""The type of argparse's collection of sub-parsers, whose real name is private."""


def _add_command(
    commands: _Commands, name: str, summary: str, text: str, *, output: Sequence[str] = ()
) -> argparse.ArgumentParser:
    """Add a command. ``output`` lists the formats that its ``--output`` option accepts."""
    parser: argparse.ArgumentParser = commands.add_parser(
        name, help=summary, description=text, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    if output:
        parser.add_argument(
            "-o",
            "--output",
            choices=output,
            default="table",
            metavar="FORMAT",
            help=f"{', '.join(output)} (default: table)",
        )
    return parser


def _add_local_commands(commands: _Commands) -> None:
    run = _add_command(
        commands,
        "run",
        "run the daemon in the foreground",
        "Runs the daemon until SIGTERM or SIGINT, and hands the addresses over before it exits.\n"
        "SIGHUP reads the configuration again. Needs CAP_NET_ADMIN and CAP_NET_RAW.",
    )
    _add_config_argument(run)
    run.add_argument(
        "--agent-group",
        type=_group_id,
        metavar="GID",
        help=(
            "let the Kubernetes agent, which runs in this Unix group, write FILE and use the "
            "control socket; FILE may be missing at first"
        ),
    )
    run.add_argument(
        "--allow-exec",
        action="store_true",
        help=(
            "with --agent-group: let health checks of the agent's groups run programs on this "
            "host, as the user of the daemon"
        ),
    )
    check = _add_command(
        commands,
        "check",
        "validate a configuration",
        "Reads a configuration and its key files as `run` would, and prints what would run. If\n"
        "there are problems, it prints all of them with their location, and the exit code is 2.\n"
        "If the systemd unit is installed, a file that the service cannot read is a problem\n"
        "too. Notes about unusual addresses, old spellings and the like go to standard error,\n"
        "and do not change the exit code.\n\n"
        "With --try, the commands of the health checks really run, with all their effects, so\n"
        "begin on a backup. Each runs in the sandbox of the systemd unit, and again without it\n"
        "if it fails there. No hook runs, and no script in which a line may stop keepalived.\n"
        "If a check fails or has such a line, the exit code is 1.",
        output=("table", "json"),
    )
    check.add_argument(
        "--try", dest="tries", action="store_true", help="really run each health check once"
    )
    _add_config_argument(check)
    _add_command(
        commands,
        "key",
        "print a new key",
        "Prints a new random key for authentication mode Strict: 32 bytes as 64 hexadecimal\n"
        "digits. Every member of a group needs the same key, in a file that only its owner may\n"
        "read:\n\n"
        "  (umask 077; set -C; carp-sidecar key > /etc/kubecarp/key)",
    )
    _add_import(commands)
    completion = _add_command(
        commands,
        "completion",
        "print a completion script for a shell",
        "Prints a script that completes commands, options and group names:\n\n"
        "  source <(carp-sidecar completion bash)",
    )
    completion.add_argument("shell", choices=("bash", "zsh"), help="bash or zsh")
    _add_command(
        commands,
        "version",
        "print the version",
        "Prints the version of this program. `status -o json` shows the running daemon's.",
    )


def _add_config_argument(parser: argparse.ArgumentParser) -> None:
    """Accept the configuration file as a positional argument and as ``--config``.

    ``run`` and ``check`` both do this, so a user can turn one command into the other by changing a
    single word.
    """
    exclusive = parser.add_mutually_exclusive_group()
    exclusive.add_argument(
        "file", nargs="?", metavar="FILE", help=f"the configuration (default: {_DEFAULT_CONFIG})"
    )
    exclusive.add_argument(
        "-c", "--config", metavar="FILE", default=_DEFAULT_CONFIG, help="the same as FILE"
    )


def _config_path(arguments: argparse.Namespace) -> str:
    path: str = arguments.config if arguments.file is None else arguments.file
    return path


def _add_import(commands: _Commands) -> None:
    parser = _add_command(
        commands,
        "import",
        "translate a configuration of keepalived, a BSD, OPNsense, pfSense or ucarp",
        "Translates a configuration and prints it. Then it lists every statement that it could\n"
        "not translate, with its line and what to do about it. If there are any, the exit code\n"
        "is 1.\n\n"
        "It recognizes these files by their content. Except for keepalived, give all files of\n"
        "one host together:\n\n"
        "  keepalived          keepalived.conf\n"
        "  FreeBSD             rc.conf, the files of rc.conf.d, sysctl.conf\n"
        "  OpenBSD, NetBSD     hostname.carpN or ifconfig.carpN, sysctl.conf\n"
        "  OPNsense, pfSense   config.xml\n"
        "  ucarp               its command line in a script or unit, vip-NNN.conf,\n"
        "                      /etc/network/interfaces\n\n"
        "Passwords of CARP are never printed. They go to files of mode 600 next to the new\n"
        "configuration:\n\n"
        "  carp-sidecar import rc.conf sysctl.conf --join -o /etc/kubecarp/sidecar.toml",
    )
    parser.add_argument(
        "file",
        nargs="?",
        metavar="FILE",
        default=_KEEPALIVED_CONFIG,
        help=f"default: {_KEEPALIVED_CONFIG}",
    )
    parser.add_argument(
        "more_files", nargs="*", metavar="FILE", default=[], help="further files of the same host"
    )
    parser.add_argument(
        "-o", "--output", metavar="FILE", default="", help="write the new configuration to FILE"
    )
    parser.add_argument_group("for keepalived").add_argument(
        "-i",
        "--config-id",
        metavar="NAME",
        default="",
        help="import the lines with @NAME, as keepalived does (default: the name of this host)",
    )
    carp = parser.add_argument_group("for the BSDs, OPNsense, pfSense and ucarp")
    carp.add_argument(
        "--join", action="store_true", help="become a backup of that host instead of replacing it"
    )
    carp.add_argument(
        "--kubernetes",
        action="store_true",
        help="write CarpGroups, and Secrets into a file of their own",
    )
    carp.add_argument(
        "--passwords",
        metavar="DIR",
        default="",
        help="write the passwords into DIR (default: the folder of --output)",
    )


def _add_diagnostic_commands(commands: _Commands) -> None:
    demo = _add_command(
        commands,
        "demo",
        "watch an address survive the failure of its host",
        "Starts three hosts and a client, breaks things for half a minute, and measures how\n"
        "long the address does not respond. The hosts are network namespaces with real\n"
        "sidecars. If this machine does not allow that, they are simulated, and the demo says\n"
        "why. It needs no configuration or privileges, and leaves the network of this machine\n"
        "alone. If a step ends with the wrong master, the exit code is 1.",
    )
    demo.add_argument(
        "--simulate", action="store_true", help="simulate the hosts even if real sidecars could run"
    )
    doctor = _add_command(
        commands,
        "doctor",
        "test the network for an address before you use it",
        "Tests between the hosts of a group what it will need: multicast, IP protocol 112, a\n"
        "virtual MAC, ARP. Run it on all of them at the same time, with a free address of\n"
        "their network. For each problem, it says what to change. If there are any problems,\n"
        "the exit code is 1.",
        output=("table", "json"),
    )
    doctor.add_argument(
        "address", type=_ipv4, metavar="ADDRESS", help="the IPv4 address that the group will have"
    )
    doctor.add_argument(
        "--vhid", type=int, default=0, metavar="N", help="the VHID that the group will have"
    )
    doctor.add_argument(
        "--wait",
        type=float,
        default=60.0,
        metavar="SECONDS",
        help="how long to wait for the other hosts (default: 60)",
    )
    timeline = _add_command(
        commands,
        "timeline",
        "show what happened in the last failover of a group",
        "Shows the last failover of a group, as the logs of its members tell it. Without LOG,\n"
        "it reads the journal of this host. To see all members, collect their logs first:\n\n"
        "  for host in a b; do ssh $host journalctl -u carp-sidecar -o cat > $host.log; done\n"
        "  carp-sidecar timeline intranet a.log b.log -o html > incident.html",
        output=("table", "html"),
    )
    timeline.add_argument("group", metavar="GROUP")
    timeline.add_argument(
        "logs",
        nargs="*",
        default=[],  # Without a default, Python 3.11 lists LOG among the required arguments.
        metavar="LOG",
        help="the log file of a member, named after it; - is standard input",
    )


def _add_client_commands(commands: _Commands) -> None:
    status = _add_command(
        commands,
        "status",
        "show the groups, or one of them in detail",
        "Shows the state of all groups, or everything about one.\n"
        "HEALTH is the number of health checks that pass. SUCCESSOR is the backup that would\n"
        "take over now, which only a master with a client list knows. NOTE says what needs your\n"
        "attention, and the lines below the table explain it.",
        output=("table", "wide", "json", "name"),
    )
    status.add_argument("group", nargs="?", metavar="GROUP")
    status.add_argument(
        "--check",
        action="store_true",
        help="exit with 1 if there is a fault, such as a missing backup or a failed hook",
    )
    _add_command(
        commands,
        "watch",
        "follow changes as they happen",
        "Shows the table of `status` and updates it at each change. If the output is not a\n"
        "terminal, it prints one line for each change. With -o json, it prints the status and\n"
        "then one document for each change.",
        output=("table", "wide", "json"),
    )
    handover = _add_command(
        commands,
        "handover",
        "hand a group over to another host",
        "Lets another host take over a group. This host answers until the other one does. The\n"
        "command waits for that. If no other host can serve or takes over, the exit code is 1.\n"
        "Open connections to the programs of this host are reset, unless the group has drain_for.",
        output=("table", "json"),
    )
    handover.add_argument(
        "--to",
        metavar="PEER",
        help="the member that should take over, by address or host name; default: the best one",
    )
    handover.add_argument(
        "--force",
        action="store_true",
        help="hand over even to a host that cannot serve, which then has 30 s to recover",
    )
    waiting = handover.add_mutually_exclusive_group()
    waiting.add_argument("--no-wait", action="store_true", help="do not wait for the successor")
    demote = _add_command(
        commands,
        "demote",
        "move the addresses off this host until `undemote`",
        "Demotes this host in a group, and prints which addresses have moved. The demotion\n"
        "lasts until you run `undemote`, even if the host restarts. The exit code is 1 if an\n"
        "address stays on this host.\n\n"
        "AMOUNT is not subtracted from the priority. In Strict mode, the least demoted member\n"
        "that can serve becomes master, and priorities matter only between equally demoted\n"
        "members. So even `demote web 1` moves the addresses from a host with priority 255 to\n"
        "one with priority 100.\n\n"
        "In Compatible mode, AMOUNT is added to the advskew, up to 240. Another member takes\n"
        "over if it then has a lower advskew and has preemption on. The dialect OpenBSD compares\n"
        "demotions first instead.",
        output=("table", "json"),
    )
    _add_command(
        commands,
        "undemote",
        "undo `demote` and `resign`",
        "Undoes `demote` and `resign`.\nAfter a `handover`, it also lets this host preempt again.",
        output=("table", "json"),
    )
    _add_command(
        commands,
        "resign",
        "step down now, and leave the election",
        "Steps down at once, so that the best other host takes over. This host stays out of\n"
        "the election until you run `undemote` or restart it.",
        output=("table", "json"),
    )
    _add_command(
        commands,
        "reload",
        "read the configuration again",
        "Reads the configuration again and changes only what differs. If the new configuration\n"
        "has problems, it prints them and keeps the old one, and the exit code is 2.",
        output=("table", "json"),
    )
    for name in ("handover", "demote", "undemote", "resign"):
        commands.choices[name].add_argument(
            "group", metavar="GROUP", help="a group, or '*' for all"
        )
    for options in (waiting, demote):
        options.add_argument(
            "--drain",
            action="store_true",
            help="wait for the open connections (needs drain_for); exit with 1 if any is reset",
        )
    handover.add_argument(
        "--if-possible",
        action="store_true",
        help="with --drain, skip the groups that cannot drain or move, instead of failing",
    )
    amount_or_exclude = demote.add_mutually_exclusive_group()
    amount_or_exclude.add_argument(
        "amount",
        nargs="?",
        type=_amount,
        metavar="AMOUNT",
        help="the demotion, 1 to 254 (default: 128)",
    )
    amount_or_exclude.add_argument(
        "--exclude", action="store_true", help="leave the election altogether"
    )
    for name in ("status", "watch", "handover", "demote", "undemote", "resign", "reload"):
        text = f"the control socket of the daemon (default: {DEFAULT_CONTROL_SOCKET})"
        commands.choices[name].add_argument(
            "-s", "--socket", metavar="PATH", default=DEFAULT_CONTROL_SOCKET, help=text
        )


def _amount(text: str) -> int:
    if not text.isascii() or not text.isdigit() or not 1 <= int(text) <= 254:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 1 to 254")
    return int(text)


def _ipv4(text: str) -> str:
    from ipaddress import AddressValueError, IPv4Address

    try:
        return str(IPv4Address(text))
    except AddressValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is not an IPv4 address") from None


def _group_id(text: str) -> int:
    if not text.isascii() or not text.isdigit() or not int(text) < _INVALID_GID:
        raise argparse.ArgumentTypeError(f"{text!r} is not the number of a group")
    return int(text)


def main(argv: Sequence[str] | None = None, guardian: "GuardianConnection | None" = None) -> int:
    """Run one command and return its exit code.

    For ``run``, ``guardian`` is the connection to the parent process that supervises the daemon.
    """
    escape_unencodable(sys.stdout, sys.stderr)
    try:
        words = list(sys.argv[1:] if argv is None else argv)
        if words[:1] == ["help"]:
            words = [*words[1:2], "--help"]
        parser, commands = build_parser(*words[:1])
        if not words:
            parser.print_help(sys.stderr)
            parser.exit(_EXIT_USAGE)
        if words[0] not in commands:
            _suggest_command(parser, words[0], commands)
        arguments, unknown = parser.parse_known_args(words)
        if unknown:
            # parse_args() would show the program's usage, which lacks the command's options.
            commands[arguments.command].error(
                f"unrecognized arguments: {printable(' '.join(unknown))}"
            )
        if arguments.command == "handover" and arguments.if_possible and not arguments.drain:
            commands["handover"].error("--if-possible needs --drain")
        code = _dispatch(arguments, guardian)
        sys.stdout.flush()
        return code
    except ConfigError as error:
        _print_errors(*map(str, error.problems))
        return _EXIT_USAGE
    except CarpError as error:
        _print_errors(str(error))
        return _EXIT_FAILED
    except KeyboardInterrupt:
        return _EXIT_INTERRUPTED
    except BrokenPipeError:
        # The reader of our output, such as `head`, has exited. Redirect stdout, or the interpreter
        # would report the broken pipe again when it flushes at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return _EXIT_PIPE_CLOSED


def _suggest_command(parser: argparse.ArgumentParser, word: str, commands: Iterable[str]) -> None:
    """Exit with a suggestion if ``word`` is a misspelled command.

    For any other word this returns, and argparse lists all commands.
    """
    from difflib import get_close_matches

    if not word.startswith("-") and (matches := get_close_matches(word, commands, n=1, cutoff=0.7)):
        parser.error(f"there is no command {printable(word)}; did you mean {matches[0]}?")


def _print_errors(*messages: str) -> None:
    sys.stderr.write("".join(f"{_PROGRAM}: {printable(message)}\n" for message in messages))


def _dispatch(arguments: argparse.Namespace, guardian: "GuardianConnection | None") -> int:
    match arguments.command:
        case "run":
            # Garbage collection during the imports was measured to cost a tenth of the startup
            # time. The daemon enables it again when everything is loaded.
            gc.disable()
            _skip_init_of("pyroute2")
            from carp_sidecar.daemon.process import run

            return run(
                _config_path(arguments),
                arguments.agent_group,
                guardian,
                allow_exec=arguments.allow_exec,
            )
        case "check":
            from carp_sidecar.check.command import check

            return check(
                _config_path(arguments), as_json=arguments.output == "json", tries=arguments.tries
            )
        case "version":
            sys.stdout.write(f"{_VERSION}\n")
            return 0
        case "key":
            sys.stdout.write(os.urandom(32).hex() + "\n")
            return 0
        case "completion":
            from carp_sidecar.console.completion import script

            sys.stdout.write(script(arguments.shell, *build_parser()))
            return 0
        case "import":
            from carp_sidecar.importer.command import import_files

            return import_files(arguments)
        case "demo":
            from carp_sidecar.demo.command import demo

            return demo(simulate=arguments.simulate)
        case "doctor":
            from carp_sidecar.doctor.command import doctor

            return doctor(arguments)
        case "timeline":
            from carp_sidecar.console.timeline import timeline

            return timeline(arguments)
    return _run_client_command(arguments)


def _skip_init_of(package: str) -> None:
    """Register a package without running its ``__init__``. Its modules can be imported as usual.

    That of pyroute2 imports the whole library, including a database, Wi-Fi and a file server. This
    was measured to cost 6 MB, and as much time as the modules that the daemon needs.
    """
    from importlib.util import find_spec, module_from_spec

    if package not in sys.modules and (spec := find_spec(package)):
        sys.modules[package] = module_from_spec(spec)


def _run_client_command(arguments: argparse.Namespace) -> int:
    """Run a command that talks to the daemon over its control socket."""
    from carp_sidecar.console import client

    match arguments.command:
        case "handover" | "demote" if arguments.drain:
            from carp_sidecar.console.drain_wait import move_and_drain

            move = client.handover if arguments.command == "handover" else client.act
            return move_and_drain(arguments, move)
        case "status":
            return client.status(arguments)
        case "watch":
            return client.watch(arguments)
        case "handover":
            return client.handover(arguments)
        case "reload":
            return client.reload(arguments)
        case _:
            return client.act(arguments)
