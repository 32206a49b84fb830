"""Writes YAML that means the same to kubectl, Helm and PyYAML. All our YAML comes from here."""

import re

import yaml

_NO_STRING_IN_GO = re.compile(
    r"""(?:
        [yYnN]
        | [-+.0-9][-+_0-9]* \.? [-+_0-9eE]*          # 08, 4512e07, -.5, 2026-1-2
        | [-+_]* 0 _* [bBoOxX] [-+_0-9a-fA-F]*       # 0o17, 0XFF
        | [0-9]{4} - [0-9]+ - [0-9]+ [Tt\ ] .*       # a date with a time
    )$""",
    re.VERBOSE,
)
"""What Go's parser may read as a boolean, a number or a time, although PyYAML reads a string."""


class _Dumper(yaml.SafeDumper):
    """PyYAML quotes a string if one of the dumper's resolvers would give it another type."""


_Dumper.add_implicit_resolver("!go", _NO_STRING_IN_GO, None)


def yaml_text(*documents: object) -> str:
    """Return the documents as YAML in ASCII, with the keys in their order."""
    return yaml.dump_all(documents, Dumper=_Dumper, sort_keys=False, width=120)
