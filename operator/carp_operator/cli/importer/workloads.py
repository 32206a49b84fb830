"""Reads the options and environment variables of the containers of other programs. No IO.

Each program's module lists the settings that it understands. All others are reported, so that a
setting of a newer release is never dropped silently.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase

from carp_operator.cli.importer.objects import Container, Pod, PodSpec, Workload
from carp_operator.cli.importer.reading import Input, read_document
from carp_operator.cli.importer.report import Report

UNKNOWN = "is left out, because the import does not know it; check whether you need its effect"
_ELSEWHERE = (
    "is left out, because its values are in another object or file; "
    "write them into `env` in a copy of the manifest, and import that with -f"
)


@dataclass(frozen=True, slots=True)
class Program:
    """A container, and the pod that has it."""

    place: str
    pod: PodSpec
    container: Container

    def options(self) -> Iterator[tuple[str, str]]:
        """Yield each option with its value. A switch has the value "true"."""
        words = (*self.container.command, *self.container.args)
        for word, following in zip(words, (*words[1:], "-"), strict=False):
            if word.startswith("-") and word != "--":
                name, equals, value = word.lstrip("-").partition("=")
                separate = "true" if following.startswith("-") else following
                yield f"--{name}", value if equals else separate

    def settings(self) -> dict[str, str | None]:
        """Return the options and the variables. A value that is in another object is None."""
        variables = {one.name: None if one.value_from else one.value for one in self.container.env}
        return dict(self.options()) | variables

    def report_unknown(
        self, settings: Mapping[str, str | None], known: Collection[str], report: Report
    ) -> None:
        """Report the settings that match no pattern of ``known``, and ``envFrom``."""
        for name in settings:
            if not any(fnmatchcase(name, pattern) for pattern in known):
                report.differs(f"{self.place}: {name}", UNKNOWN)
        if self.container.env_from:
            self.report_elsewhere("envFrom", report)

    def report_elsewhere(self, name: str, report: Report) -> None:
        """Report a setting whose value is in a ConfigMap, a Secret or a file."""
        report.differs(f"{self.place}: {name}", _ELSEWHERE)


def find_programs(source: Input, pattern: re.Pattern[str]) -> Iterator[Program]:
    """Yield the containers in whose fields the pattern occurs.

    The pattern is tried before a workload is parsed, because an error in the manifest of another
    program must not stop the import.
    """
    for kind in ("DaemonSet", "Deployment", "Pod"):
        for document in source.by_kind[kind]:
            if not pattern.search(str(document.body.get("spec"))):
                continue
            if kind == "Pod":
                pod = read_document(Pod, document)
                if pod.metadata.labels.keys() & {"pod-template-generation", "pod-template-hash"}:
                    continue  # Its DaemonSet or Deployment has the same settings.
            else:
                pod = read_document(Workload, document).spec.template
            for container in pod.spec.containers:
                if pattern.search(str(container)):
                    yield Program(document.place, pod.spec, container)
