"""The command line of ``carp-operator``, which also runs as ``python -m carp_operator``."""

import logging
import os
from importlib import import_module
from pathlib import Path
from typing import NoReturn

import click

from carp_common.runtime.lazy_imports import make_libraries_lazy
from carp_common.runtime.output import printable
from carp_operator import __version__
from carp_operator.settings import LEADER_MODULE, Settings

_NAMESPACE_FILE = Path("/var/run/secrets/kubernetes.io/serviceaccount/namespace")
_DEFAULT_NAMESPACE = "kubecarp-system"


@click.group(context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 120})
@click.version_option(__version__, prog_name="carp-operator")
def main() -> None:
    """Turns CarpGroup objects into what every node runs, and node reports into their status.

    `run` is the operator. It may be down for a day without any change for the addresses: the nodes
    elect their masters among themselves.
    """


def _own_namespace() -> str:
    """Return the namespace of our pod, or the default one outside a pod."""
    try:
        return _NAMESPACE_FILE.read_text().strip()
    except OSError:
        return _DEFAULT_NAMESPACE


@main.command()
@click.option(
    "--namespace",
    default=_own_namespace,
    metavar="NAME",
    help="Where Secrets and the lease are (default: the pod's own, else kubecarp-system).",
)
@click.option(
    "--vhid-range",
    default="1-255",
    metavar="FIRST-LAST",
    help="VHIDs to allocate from, where several clusters share a network (default: 1-255).",
)
@click.option(
    "--metrics-address",
    default="",
    metavar="HOST:PORT",
    help="Where /metrics, /healthz and /readyz are served; empty: nowhere (default).",
)
@click.option(
    "--leader-election/--no-leader-election",
    default=True,
    help="Act only while holding the lease (default).",
)
@click.option(
    "--services/--no-services",
    default=True,
    help="Give addresses to Services of type LoadBalancer (default).",
)
@click.option(
    "--classless/--no-classless",
    default=True,
    help="Also serve Services without a loadBalancerClass (default).",
)
@click.option(
    "--extra-class",
    "extra_classes",
    multiple=True,
    metavar="NAME",
    help="Also serve Services with this loadBalancerClass. Can be repeated.",
)
@click.option(
    "--values-config-map",
    default="",
    metavar="NAME",
    help="The ConfigMap in which the chart lists the CarpPools and CarpGroups of its values.",
)
@click.option(
    "--node-labels",
    is_flag=True,
    help="Label each Node with the virtual IPs that it holds. Needs the right to patch Nodes.",
)
@click.option(
    "--mark-pods",
    is_flag=True,
    help=(
        "Set pods to not ready when their host stops answering pings. "
        "Needs the right to patch their status."
    ),
)
@click.option(
    "--log-format",
    type=click.Choice(["auto", "json", "text"]),
    default="auto",
    help="auto: text on a terminal, else json (default).",
)
@click.option(
    "--log-level",
    type=click.Choice(["debug", "info", "warning", "error"]),
    default="info",
    help="Least severity to log (default: info).",
)
@click.option(
    "--kubeconfig",
    default=None,
    metavar="FILE",
    help="Outside a pod: the cluster to use (default: $KUBECONFIG).",
)
def run(
    namespace: str,
    vhid_range: str,
    metrics_address: str,
    leader_election: bool,
    services: bool,
    classless: bool,
    extra_classes: tuple[str, ...],
    values_config_map: str,
    node_labels: bool,
    mark_pods: bool,
    log_format: str,
    log_level: str,
    kubeconfig: str | None,
) -> None:
    """Runs the operator until SIGTERM or SIGINT."""
    first, last = _parse_range(vhid_range)
    _check_import(LEADER_MODULE)
    make_libraries_lazy()

    import asyncio

    from carp_operator import logs, program
    from carp_operator.api.errors import OperatorError
    from carp_operator.kube.api import Api

    logs.configure(log_format, log_level)
    settings = Settings(
        namespace=namespace,
        first_vhid=first,
        last_vhid=last,
        metrics_address=metrics_address,
        leader_election=leader_election,
        services=services,
        classless=classless,
        extra_classes=extra_classes,
        values_config_map=values_config_map,
        node_labels=node_labels,
        mark_pods=mark_pods,
    )
    with asyncio.Runner() as runner:
        try:
            code = runner.run(program.run(settings, Api(kubeconfig, quick=True)))
        except OperatorError as error:
            raise click.ClickException(printable(error)) from error
        # Closing the runner would wait for a request that hangs in one of its threads.
        _exit_now(code)


def _check_import(module: str) -> None:
    """Raise if a module cannot be imported, without keeping it in memory. Call before any thread.

    A new replica usually waits for the Lease, and counts as ready meanwhile. With a broken image, a
    rollout would otherwise succeed, and stop the last operator that works.
    """
    child = os.fork()
    if child == 0:
        code = 1
        try:
            import_module(module)
            code = 0
        finally:
            os._exit(code)
    if os.waitpid(child, 0)[1]:
        import_module(module)  # This raises the error of the child.


def _exit_now(code: int) -> NoReturn:
    """Exit without Python's own shutdown.

    That shutdown waits without a deadline for threads and their locks, and the threads of kopf, the
    operator framework, may still be running. The Lease for leader election has been released by
    now, so only the log is left to flush.
    """
    for handler in logging.getLogger().handlers:
        handler.flush()
    os._exit(code)


def _parse_range(text: str) -> tuple[int, int]:
    first, _, last = text.partition("-")
    if not (first.isdigit() and last.isdigit() and 1 <= int(first) <= int(last) <= 255):
        raise click.BadParameter(
            f"{text!r} is not a range of VHIDs; write it as 1-255 or 128-255",
            param_hint="--vhid-range",
        )
    return int(first), int(last)


@main.command()
@click.option(
    "--directory",
    type=click.Path(path_type=Path, file_okay=False),
    default=None,
    metavar="DIR",
    help="Write each definition to a file in DIR instead of printing it.",
)
def crds(directory: Path | None) -> None:
    """Prints the CustomResourceDefinitions, ready for `kubectl apply --server-side -f -`."""
    from carp_operator.api.crds import crds_yaml

    texts = crds_yaml()
    if directory is None:
        click.echo("---\n".join(texts.values()), nl=False)
        return
    directory.mkdir(parents=True, exist_ok=True)
    for name, text in texts.items():
        (directory / name).write_text(text)


if __name__ == "__main__":
    main(prog_name="carp-operator")
