"""``kubectl carp version``: prints the version of the plugin, as ``--version`` does."""

import click

from carp_operator import __version__
from carp_operator.cli.access.session import DONE

_HELP = """Prints the version of this plugin. `kubectl carp status` shows the version that runs in
the cluster.

\b
examples:
  kubectl carp version
"""


@click.command("version", help=_HELP, short_help="print the version of this plugin")
def command() -> int:
    """Run ``kubectl carp version``, and return the exit code."""
    click.echo(f"kubectl carp, version {__version__}")
    return DONE
