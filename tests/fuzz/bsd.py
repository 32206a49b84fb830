"""Fuzz targets for the files of the BSDs, the firewalls and ucarp, which ``carp-sidecar import`` reads."""

from carp_protocol.errors import ConfigError
from carp_protocol.settings.user_text import to_text
from carp_sidecar.importer.bsd.command import convert
from lab.fakes import bsd_files as files


def _import(name: str, data: bytes, **others: str) -> None:
    """Assert that the output is a valid configuration, whatever the input was.

    No message may repeat the password of the seeds, wherever a mutation has moved it.
    """
    try:
        texts = {**others, name: to_text(data, "surrogateescape")}
    except ValueError:
        return
    try:
        documents, host = convert(texts, joins=len(data) % 2 == 0)
        manifests, _ = convert(texts, kubernetes=True)
    except ConfigError as error:
        messages = str(error)
    else:
        assert len(files.read_groups(documents)) == len(files.read_carp_groups(manifests.text)) > 0
        messages = " ".join(why for _, _, why in host.left)
    assert files.PASSWORD not in messages


def rc_conf(data: bytes) -> None:
    _import("rc.conf", data, sysctl=files.SYSCTL_CONF)


def rc_conf_seeds() -> list[bytes]:
    seldom = (
        'ifconfig_carp0="vhid 2 pass hunter2 192.0.2.1/24"\nipv6_ifconfig_carp0="fe80::1%carp0"\n'
        'ipv4_addrs_carp0="192.0.2.3-4/32"\n'
        'if [ `id -u` = 0 ]; then a="${b:-$(c)}"; fi\ncat <<E\n\'\nE\n'
        'ifconfig_e0_alias0="inet 10.0.0.1/8 vhid 3 peer 10.0.0.2 pass $a"\n'
        'ifconfig_carp1="create; vhid 4 carpdev wm0; inet 10.1.0.1/16"\nucarp_addr=10.2.0.1 ucarp_pass=hunter2\n'
    )
    return [files.RC_CONF.encode(), seldom.encode()]


def interface_file(data: bytes) -> None:
    _import("hostname.carp0" if len(data) % 3 else "carp", data)


def interface_file_seeds() -> list[bytes]:
    seldom = (
        "vhid 3 carppeer 10.0.0.2 pass hunter2 -group carp\n"
        "inet 10.0.0.1/8\ninet 10.0.0.3/8\n!route add default 10.0.0.9\n"
    )
    return [text.encode() for text in (files.HOSTNAME_CARP, files.IFCONFIG_CARP, seldom)]


def firewall(data: bytes) -> None:
    _import("config.xml", data)


def firewall_seeds() -> list[bytes]:
    unicast = files.OPNSENSE.replace("<peer/>", "<peer>192.0.2.3</peer>")
    return [
        text.encode()
        for text in (files.OPNSENSE, files.PFSENSE, unicast, '<!DOCTYPE a [<!ENTITY b "c">]><pfsense>&b;</pfsense>')
    ]


def ucarp(data: bytes) -> None:
    _import("vip-001.conf", data, common=files.VIP_COMMON)


def ucarp_seeds() -> list[bytes]:
    return [text.encode() for text in (files.UCARP_SCRIPT, files.UCARP_UNIT, files.VIP_001, files.DEBIAN)]
