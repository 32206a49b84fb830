"""Entry point of ``carp-sidecar`` and ``python -m carp_sidecar``."""

import sys


def main() -> int:
    """Run one command and return its exit code.

    ``run`` forks first. The parent becomes the guardian, which cleans up if the daemon is killed,
    and never returns from ``supervise()``. The child goes on to load the daemon.
    """
    guardian = None
    if sys.argv[1:2] == ["run"]:
        from carp_sidecar.guardian.supervisor import supervise

        guardian = supervise()
    from carp_sidecar.cli import main as run_command

    return run_command(guardian=guardian)


if __name__ == "__main__":
    sys.exit(main())
