"""``carp-sidecar import``: reads the files, and passes them to the translation that fits their content."""

__all__ = ["import_files"]

import re
from argparse import Namespace

from carp_common.user_files import MB, BadFile, read_text
from carp_protocol.errors import ConfigError, Problem
from carp_sidecar.bsd.command import import_bsd
from carp_sidecar.bsd.formats import recognize
from carp_sidecar.keepalived.command import NO_INSTANCE, NoInstance, import_text
from carp_sidecar.keepalived.expansion import MAX_CHARACTERS

_MAX_BYTES = 32 * MB
"""A backup of a firewall has several MB if it includes the data of its graphs."""
_KEEPALIVED = re.compile(
    r"^[^#!\n]*?\bvrrp_instance\s|^[ \t]*+(?:@\S++[ \t]++)?(?:global_defs|include[rmwba]?)[ \t{]",
    re.MULTILINE,
)
_FIREWALL = re.compile(r"<(?:opnsense|pfsense)[\s>]")
"""Such a file has the configurations of many programs in it, so any keyword may appear."""
_OTHER_FORMATS = "It is no file of a BSD, OPNsense, pfSense or ucarp either; `carp-sidecar import --help` lists the files to give"


def import_files(arguments: Namespace) -> int:
    """Write the new configuration, and list what it leaves out. Returns 1 if there is anything, else 0. Raises ConfigError."""
    files = dict.fromkeys(
        [arguments.file, *arguments.more_files]
    )  # Each is read once, because it may be a pipe.
    texts = {file: read_text(file, _MAX_BYTES) for file in files}
    of_keepalived = [
        file
        for file, text in texts.items()
        if not _FIREWALL.search(text) and _KEEPALIVED.search(text)
    ]
    if of_keepalived and len(texts) > 1:
        raise BadFile(
            of_keepalived[0],
            "is a file of keepalived; give only its main file, which includes the others",
        )
    first_text = texts[arguments.file]
    if of_keepalived:
        return _import_keepalived(first_text, arguments, is_certain=True)
    if len(texts) == 1 and not recognize(
        first_text
    ):  # keepalived's definitions can hide every keyword.
        return _import_keepalived(first_text, arguments, is_certain=False)
    if arguments.config_id:
        raise ConfigError([Problem("--config-id", "is only for files of keepalived; leave it out")])
    return import_bsd(texts, arguments)


def _import_keepalived(text: str, arguments: Namespace, *, is_certain: bool) -> int:
    """A file that nothing else recognizes may be one of keepalived too, because definitions can hide every keyword."""
    if len(text) > MAX_CHARACTERS:
        raise BadFile(
            arguments.file,
            f"is larger than {MAX_CHARACTERS // MB} MB, the limit for such a file; check that it is the right one",
        )
    if options := [
        f"--{name}" for name in ("join", "kubernetes", "passwords") if getattr(arguments, name)
    ]:
        if not is_certain:
            raise BadFile(arguments.file, f"{NO_INSTANCE}. {_OTHER_FORMATS}")
        raise ConfigError(
            [
                Problem(
                    option, "is not for files of keepalived, because VRRP is no CARP; leave it out"
                )
                for option in options
            ]
        )
    try:
        return import_text(text, arguments)
    except NoInstance as error:
        if is_certain:
            raise
        raise BadFile(arguments.file, f"{NO_INSTANCE}. {_OTHER_FORMATS}") from error
