"""``kubectl carp import``: its options, its output and its exit code."""

from collections.abc import Sequence

import click

from carp_common.documents.json_types import Json
from carp_common.runtime.output import printable, write_document
from carp_operator.api.errors import OperatorError
from carp_operator.cli.access.session import DONE, FAILED, UNUSABLE, Session, cluster_options
from carp_operator.cli.importer.cluster_documents import read_cluster
from carp_operator.cli.importer.reading import Input
from carp_operator.cli.importer.report import Report
from carp_operator.cli.importer.service_check import check_services
from carp_operator.cli.importer.translation import translate
from carp_operator.cli.static.manifests import read_documents
from carp_operator.cli.text import count
from carp_operator.yaml_output import yaml_text
from carp_protocol.errors import ConfigError

_HELP = """Prints the CarpPools that replace MetalLB, kube-vip with its cloud provider, or the L2
announcements of Cilium. It reads the cluster, or only the files that you name, and changes nothing.

The report on standard error names each setting and annotation that is unknown or has no exact
counterpart, and each Service that would lose or change its address. Stop the old program before you
apply the pools, as docs/how-to/migrate-services.md describes.

\b
exit codes:
  0     everything was translated, and each Service keeps its address
  1     the pools were printed, but the report lists something to review
  2     the input cannot be read, or has no pool

\b
examples:
  kubectl carp import > pools.yaml
  kubectl carp import -f metallb.yaml > pools.yaml
  kubectl get services,namespaces,nodes,carpnodes -A -o yaml | kubectl carp import -f lb.yaml -f -
"""
_NO_POOL = (
    "found no pool to import; it looks for IPAddressPools, CiliumLoadBalancerIPPools and "
    "kube-vip's ConfigMap kubevip. If yours are elsewhere, name each file or folder with "
    "its own -f. Subfolders are not read"
)


@click.command("import", help=_HELP, short_help="print CarpPools for MetalLB, kube-vip or Cilium")
@click.option(
    "-f",
    "--filename",
    "files",
    multiple=True,
    type=click.Path(readable=False, allow_dash=True),
    metavar="FILE",
    help="a file or folder with manifests, or - for standard input; may be repeated",
)
@cluster_options()
@click.pass_obj
def command(session: Session, files: Sequence[str]) -> int:
    """Run ``kubectl carp import``, and return the exit code."""
    if session.api_exit_code == FAILED:  # Here, that code says that the pools were printed.
        session.api_exit_code = UNUSABLE
    report = Report()
    try:
        source = _read(session, files, report)
        manifests = translate(source, report)
        if manifests:
            check_services(manifests, source, report)
    except ConfigError as error:
        return _give_up([*report.notes, *error.problems])
    except OperatorError as error:
        if hasattr(error, "status"):  # ``main`` explains the errors of the API server.
            raise
        return _give_up([error])
    if not manifests:
        return _give_up([*report.notes, *report.differences, f"kubectl carp import {_NO_POOL}"])
    write_document(yaml_text(*manifests))
    _write_report(manifests, report)
    return FAILED if report.differences or report.services else DONE


def _read(session: Session, files: Sequence[str], report: Report) -> Input:
    if files:
        documents = read_documents(dict.fromkeys(files), lambda problem: report.note(str(problem)))
    else:
        documents = read_cluster(session.cluster, report)
    return Input(documents, report, is_cluster=not files)


def _give_up(lines: Sequence[object]) -> int:
    _write_lines(lines)
    return UNUSABLE


def _write_report(manifests: Sequence[Json], report: Report) -> None:
    summary = f"Printed {count(len(manifests), 'CarpPool')}. "
    if report.differences:
        summary += f"{count(len(report.differences), 'setting')} could not be translated exactly"
    else:
        summary += "Everything was translated"
    if services := {problem.place for problem in report.services}:
        summary += f". {count(len(services), 'Service needs', 'Services need')} attention"
    _write_lines([*report.differences, *report.services, *report.notes, summary])


def _write_lines(lines: Sequence[object]) -> None:
    for line in lines:
        click.echo(printable(str(line)), err=True)
