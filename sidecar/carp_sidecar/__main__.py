"""Entry point of ``carp-sidecar`` and ``python -m carp_sidecar``."""

__all__ = ["main"]

import sys


def main() -> int:
    """Run one command. ``run`` starts as two processes, and the guardian never gets beyond ``supervise``."""
    guardian = None
    if sys.argv[1:2] == ["run"]:
        from carp_sidecar.guardian.supervisor import supervise

        guardian = supervise()
    from carp_sidecar.cli import main as run_command

    return run_command(guardian=guardian)


if __name__ == "__main__":
    sys.exit(main())
