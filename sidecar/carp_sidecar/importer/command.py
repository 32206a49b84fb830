"""The entry point of ``carp-sidecar import``.

It reads the user's files, detects their format, and passes them to the converter for keepalived or
to the one for the BSDs and ucarp.

The command recognizes files by their content and runs none of them. It exits with 0 if it
translated everything, with 1 if it lists statements to review, and with 2 if it could not read or
write a file or found no usable group. It keeps a file that it changes as ``NAME.1.bak``, or with
the next free number. All files together may expand to 8 MB.
"""

import re
from argparse import Namespace

from carp_common.runtime.user_files import MB, BadFile, read_text
from carp_protocol.errors import ConfigError, Problem
from carp_protocol.settings.user_text import without_escapes
from carp_sidecar.importer.bsd.command import import_bsd
from carp_sidecar.importer.bsd.formats import recognize
from carp_sidecar.importer.keepalived.command import NO_INSTANCE, NoInstance, import_text
from carp_sidecar.importer.keepalived.expansion import MAX_CHARACTERS

_MAX_BYTES = 32 * MB
"""The size limit for an input file.

The backup of a firewall is several MB large if it includes the data of its graphs.
"""
_KEEPALIVED = re.compile(
    r"^[^#!\n]*?\bvrrp_instance\s|^[ \t]*+(?:@\S++[ \t]++)?(?:global_defs|include[rmwba]?)[ \t{]",
    re.MULTILINE,
)
_FIREWALL = re.compile(r"<(?:opnsense|pfsense)[\s>]")
"""Recognizes the ``config.xml`` of OPNsense and pfSense.

Such a file embeds the configurations of many programs, so it may contain keepalived's keywords.
"""
_OTHER_FORMATS = (
    "It is no file of a BSD, OPNsense, pfSense or ucarp either; "
    "`carp-sidecar import --help` lists the files to give"
)


def import_files(arguments: Namespace) -> int:
    """Write the new configuration, and report what was not translated exactly.

    Returns the exit code, which is 1 if any statement was not translated exactly. Raises
    ConfigError.
    """
    # Read each file only once, because it may be a pipe.
    files = dict.fromkeys([arguments.file, *arguments.more_files])
    # A password has to keep its bytes, whatever their encoding is.
    texts = {file: read_text(file, _MAX_BYTES, errors="surrogateescape") for file in files}
    keepalived_files = [
        file
        for file, text in texts.items()
        if not _FIREWALL.search(text) and _KEEPALIVED.search(text)
    ]
    if keepalived_files and len(texts) > 1:
        raise BadFile(
            keepalived_files[0],
            "is a file of keepalived; give only its main file, which includes the others",
        )
    first_text = texts[arguments.file]
    if keepalived_files:
        return _import_keepalived(first_text, arguments, is_certain=True)
    # A single file of unknown format may still be keepalived's, because its $NAME definitions can
    # hide every keyword.
    if len(texts) == 1 and not recognize(first_text):
        return _import_keepalived(first_text, arguments, is_certain=False)
    if arguments.config_id:
        raise ConfigError([Problem("--config-id", "is only for files of keepalived; leave it out")])
    return import_bsd(texts, arguments)


def _import_keepalived(text: str, arguments: Namespace, *, is_certain: bool) -> int:
    """Run the keepalived converter.

    If ``is_certain`` is false, the format was only a guess. In that case, the error for a file
    without a ``vrrp_instance`` also mentions the other formats.
    """
    if len(text) > MAX_CHARACTERS:
        raise BadFile(
            arguments.file,
            f"is larger than {MAX_CHARACTERS // MB} MB, the limit for such a file; "
            "check that it is the right one",
        )
    bsd_only = ("join", "kubernetes", "passwords")
    options = [f"--{name}" for name in bsd_only if getattr(arguments, name)]
    if options:
        if not is_certain:
            raise BadFile(arguments.file, f"{NO_INSTANCE}. {_OTHER_FORMATS}")
        message = "is not for files of keepalived, because VRRP is no CARP; leave it out"
        raise ConfigError([Problem(option, message) for option in options])
    try:
        return import_text(without_escapes(text), arguments)
    except NoInstance as error:
        if is_certain:
            raise
        raise BadFile(arguments.file, f"{NO_INSTANCE}. {_OTHER_FORMATS}") from error
