"""Runs the daemon as a process: sets up limits, logging and signals, and determines the exit code.

It also decides what happens after an unexpected exception outside of any group: the process exits,
and its parent, the guardian, cleans up and restarts it.
"""

import asyncio
import gc
import logging
import os
import resource
import signal
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any, NoReturn

from carp_common.runtime.logs import log_event
from carp_common.runtime.output import printable
from carp_protocol.errors import CarpError, ConfigError, Problem
from carp_protocol.settings.config import SidecarConfig
from carp_sidecar.console.control import ControlSocketError
from carp_sidecar.daemon.config_file import load, load_from_agent
from carp_sidecar.daemon.daemon import Daemon
from carp_sidecar.guardian.link import GuardianLink
from carp_sidecar.guardian.supervisor import GuardianConnection
from carp_sidecar.host.state_file import StateDir, StateDirInUse
from carp_sidecar.runtime import logs
from carp_sidecar.runtime.permissions import CannotShare, share_folder
from carp_sidecar.runtime.timers import new_loop

_log = logging.getLogger("carp_sidecar.process")

_GIL_SWITCH_S = 0.0005
"""How long another thread may hold the GIL while the event loop waits.

With Python's default of 5 ms, a takeover took 30 ms while another thread was busy.
"""
_DESCRIPTORS = 32768
"""Enough file descriptors for an interface in each of 4094 VLANs. systemd allows only 1024 unless a
program raises its limit.
"""
_CONFIG_FOLDER_MODE = 0o2770
"""The mode of the folder in which the agent replaces the configuration.

The setgid bit gives the agent's files to the Unix group that both programs share.
"""


def run(
    path: str,
    agent_group: int | None = None,
    guardian: GuardianConnection | None = None,
    *,
    allow_exec: bool = False,
) -> int:
    """Run the daemon until SIGTERM or SIGINT, and then exit the process.

    This returns only if the daemon cannot start with its configuration, with the exit code 2.

    ``agent_group`` is the Unix group ID of the Kubernetes agent, which then writes the
    configuration. Until it has written a usable one, the daemon runs without groups. ``allow_exec``
    lets the agent's health checks run programs.
    """
    try:
        problems: list[Problem] = []
        if agent_group is None:
            config = load(path)
        else:
            config, problems = _load_agent_config(path, agent_group, allow_exec=allow_exec)
        state_dir = StateDir(config.state_dir)
    except ConfigError as error:
        for problem in error.problems:
            sys.stderr.write(f"carp-sidecar: {printable(problem)}\n")
        return 2
    except (StateDirInUse, CannotShare) as error:
        sys.stderr.write(f"carp-sidecar: {printable(error)}\n")
        return 2
    _raise_file_limit()
    logs.configure(config.log_format, config.log_level)
    threading.excepthook = _exit_after_thread_error
    if problems and not os.path.lexists(path):
        log_event(_log, logging.INFO, f"the sidecar waits for the agent to write {path}")
    elif problems:
        log_event(
            _log,
            logging.WARNING,
            f"the sidecar cannot use all of {path} until the agent writes it again: "
            f"{'; '.join(map(str, problems))}",
        )

    def make_daemon(link: GuardianLink) -> Daemon:
        return Daemon(
            path,
            config,
            state_dir,
            link,
            problems=problems,
            agent_group=agent_group,
            allow_exec=allow_exec,
        )

    return _exit_now(asyncio.Runner(loop_factory=new_loop).run(_main(make_daemon, guardian)))


def _exit_now(code: int) -> NoReturn:
    """Exit at once. Python would wait for all threads, and one may hang on a disk or on DNS."""
    logging.shutdown()
    os._exit(code)


def _exit_after_thread_error(failed: threading.ExceptHookArgs) -> None:
    """Exit, because the daemon needs all its threads. The guardian cleans up and restarts it."""
    name = failed.thread.name if failed.thread else "unknown"
    error = failed.exc_value
    exc_info = (failed.exc_type, error, failed.exc_traceback) if error else None
    _log.error(
        "the thread %s failed, so the sidecar ends and starts again; please report it",
        name,
        exc_info=exc_info,
    )
    _exit_now(os.EX_SOFTWARE)


def _load_agent_config(
    path: str, agent_group: int, *, allow_exec: bool
) -> tuple[SidecarConfig, list[Problem]]:
    """Return the agent's configuration and its problems. An unusable file counts as empty."""
    share_folder(Path(path).parent, agent_group, _CONFIG_FOLDER_MODE)
    try:
        loaded = load_from_agent(path, allow_exec=allow_exec)
    except ConfigError as error:
        return SidecarConfig(), error.problems
    return loaded.config, list(loaded.problems)


def _raise_file_limit() -> None:
    """Raise the soft limit on open files to what we may need, as far as the hard limit allows."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    limit = _DESCRIPTORS if hard == resource.RLIM_INFINITY else min(_DESCRIPTORS, hard)
    if soft != resource.RLIM_INFINITY and soft < limit:
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))


async def _main(
    make_daemon: Callable[[GuardianLink], Daemon], guardian: GuardianConnection | None
) -> int:
    loop = asyncio.get_running_loop()
    should_stop = asyncio.Event()
    failed = False

    def fail(_loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        """Log an unhandled exception, and shut down if it came from a callback.

        Such an exception may leave a group without its timer. So we hand over what still works and
        exit, and the guardian restarts us.
        """
        nonlocal failed
        error = context.get("exception")
        _log.error("%s; please report it", context["message"], exc_info=error)
        if "handle" in context:
            failed = True
            should_stop.set()

    loop.set_exception_handler(fail)
    link = GuardianLink(loop, guardian)
    daemon = make_daemon(link)
    _tune_for_latency()
    may_restart = False

    def interrupt() -> None:
        """Handle SIGINT, with which the systemd unit announces a restart.

        Any other signal would kill a running 0.12.0 in an upgrade. Ctrl-C lacks the variable.
        """
        nonlocal may_restart
        may_restart = os.environ.get("KUBECARP_RESTART_SIGNAL") == "SIGINT"
        should_stop.set()

    loop.add_signal_handler(signal.SIGTERM, should_stop.set)
    loop.add_signal_handler(signal.SIGINT, interrupt)
    loop.add_signal_handler(signal.SIGHUP, daemon.reload)
    # The guardian has blocked SIGHUP since the fork, until we have this handler.
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGHUP})

    def orphaned() -> None:
        link.forget_guardian()
        log_event(
            _log,
            logging.ERROR,
            "the guardian was killed: handing over and ending, "
            "because no process would clean up after this one",
        )
        should_stop.set()

    link.start(orphaned)
    try:
        await daemon.start()
    except CarpError as error:
        log_event(_log, logging.ERROR, str(error))
        return 2 if isinstance(error, ControlSocketError) else 1
    await should_stop.wait()
    # The guardian kills this process if the stop takes too long.
    await daemon.stop(may_restart=may_restart)
    return os.EX_SOFTWARE if failed else 0


def _tune_for_latency() -> None:
    """Keep the garbage collector and other threads from delaying an election.

    Call this when everything is loaded.
    """
    gc.freeze()  # Collections now skip everything loaded so far, which was measured at 10 ms.
    gc.enable()  # cli.py has disabled it during the imports.
    sys.setswitchinterval(_GIL_SWITCH_S)
