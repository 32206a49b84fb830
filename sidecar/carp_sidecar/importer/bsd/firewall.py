"""Reads the CARP settings in the ``config.xml`` of OPNsense and pfSense.

It mirrors how the firewalls' script ``interfaces.inc`` passes the settings to ifconfig.
"""

import re

from carp_sidecar.importer.bsd.host import BsdHost, System, UnreadableFile, Vhid
from carp_sidecar.importer.bsd.xml_tree import Element, read_xml

_SECTIONS = ("virtualip", "vip", "interfaces", "hasync", "sysctl", "virtualip_carp_maintenancemode")
_OFF_VALUES = ("", "0")


def read_firewall(file: str, text: str, host: BsdHost) -> None:
    """Add a whole configuration, or a backup of only its "Virtual IPs" section, to ``host``.

    Raises UnreadableFile.
    """
    root = read_xml(file, text, _SECTIONS)
    if root.tag not in ("opnsense", "pfsense", "virtualip"):
        raise UnreadableFile(
            file,
            "is XML, but no configuration of OPNsense or pfSense; "
            "give the file /conf/config.xml of the firewall",
        )
    _read_settings(root, host)
    interfaces = {interface.tag: interface for interface in root.all_in("interfaces")}
    for name, interface in interfaces.items():
        ipv4 = f"{interface.text_of('ipaddr')}/{interface.text_of('subnet')}"
        ipv6 = f"{interface.text_of('ipaddrv6')}/{interface.text_of('subnetv6')}"
        host.add_own_addresses(name, interface.line, (ipv4, ipv6))
        host.configured.add(name)
        for version, tag in ((4, "ipaddr"), (6, "ipaddrv6")):
            method = interface.text_of(tag)  # such as dhcp or pppoe
            if method.isalnum() and method != "none":
                host.add_dynamic(name, [version])

    entries = root.children if root.tag == "virtualip" else root.all_in("virtualip")
    vips = [vip for vip in entries if vip.tag == "vip" and vip.children]
    # All VHIDs are read first, because an IP alias may come before its parent in the file.
    parents: dict[str, Vhid] = {}
    for vip in vips:
        if vip.text_of("mode") == "carp":
            vhid = _read_carp(vip, interfaces.get(vip.text_of("interface")), host)
            # An IP alias of pfSense names its parent as its interface. These are the spellings of
            # pfSense 2.3, 2.1 and 2.0.
            vhid_text = vip.text_of("vhid")
            spellings = (
                f"_vip{vip.text_of('uniqid')}",
                f"{vhid.interface}_vip{vhid_text}",
                f"vip{vhid_text}",
            )
            parents |= dict.fromkeys(spellings, vhid)
    for vip in vips:
        if vip.text_of("mode") != "carp":
            _read_non_carp_vip(vip, parents, host)


def _read_settings(root: Element, host: BsdHost) -> None:
    """Read the global settings.

    Both firewalls preempt by default. Only OPNsense has a setting to disable preemption, and a
    sysctl tunable overrides that setting.
    """
    hasync = root.child("hasync") or Element("hasync", root.line)
    host.preempts = hasync.text_of("disablepreempt") in _OFF_VALUES
    for item in root.all_in("sysctl"):
        if item.text_of("value") not in ("", "default"):
            host.set_sysctl(item.line, item.text_of("tunable"), item.text_of("value"))
    pfsync_tag = "pfsyncenabled"
    if root.tag == "opnsense" and not hasync.child("pfsyncenabled"):
        pfsync_tag = "pfsyncinterface"
    if hasync.text_of(pfsync_tag) not in _OFF_VALUES:
        host.leave_pfsync(hasync.line_of(pfsync_tag))
    if maintenance := root.child("virtualip_carp_maintenancemode"):
        message = (
            "The firewall is in maintenance mode, but the groups are not demoted. "
            "Run `carp-sidecar demote` if they should be"
        )
        host.leave(maintenance.line, maintenance.tag, message)


def _read_carp(vip: Element, interface: Element | None, host: BsdHost) -> Vhid:
    """Read a virtual IP whose ``mode`` is ``carp``."""
    name = vip.text_of("interface")
    vhid = host.vhid((name, vip.text_of("vhid")), vip.line, System.FREEBSD, name)
    if interface and not interface.child("enable"):
        host.leave_out(
            vhid, vip.line_of("interface"), "interface", "It is not enabled on the firewall"
        )
    host.set_number(vhid, vip.line_of("vhid"), "vhid", vip.text_of("vhid"))
    if advskew := vip.text_of("advskew"):
        host.set_number(vhid, vip.line_of("advskew"), "advskew", advskew)
    # PHP treats 0 as empty and omits the option, so FreeBSD keeps its default of 1.
    if vip.text_of("advbase") not in _OFF_VALUES:
        host.set_number(vhid, vip.line_of("advbase"), "advbase", vip.text_of("advbase"))
    if password := vip.text_of("password"):
        # Both firewalls remove spaces, and apply addslashes() before they quote the password for
        # the shell. So the added backslashes reach the kernel.
        escaped = re.sub(r"""(['"\\])""", r"\\\1", password.replace(" ", ""))
        host.set_password(vhid, vip.line_of("password"), escaped)
    is_pfsense_unicast = vip.text_of("carp_mode") == "ucast"
    peer_tags = ("carp_peer",) if is_pfsense_unicast else ("peer", "peer6")
    for tag in peer_tags:
        if peer := vip.text_of(tag):
            host.set_peer(vhid, vip.line_of(tag), peer)
    _add_address(vip, vhid, host)
    return vhid


def _read_non_carp_vip(vip: Element, parents: dict[str, Vhid], host: BsdHost) -> None:
    """Add an IP alias to its parent VHID, and report any other kind of virtual IP.

    On OPNsense, an IP alias names its parent by repeating the parent's interface and VHID.
    """
    interface = vip.text_of("interface")
    vhid_text = vip.text_of("vhid")
    parent = parents.get(interface) or host.vhids.get((interface, vhid_text))
    if vip.text_of("mode") != "ipalias":
        host.leave(
            vip.line,
            "vip",
            "This virtual IP is neither CARP nor an IP alias, "
            "so it does not move between hosts and is left out",
        )
    elif parent:
        _add_address(vip, parent, host)
    elif vhid_text not in _OFF_VALUES or "vip" in interface:
        host.leave(
            vip.line,
            "vip",
            "This IP alias belongs to a VHID that its interface does not have, so it is left out",
        )
    else:
        host.leave(
            vip.line,
            "vip",
            "This IP alias has no VHID, so it belongs to that firewall alone and is left out",
        )
        host.add_own_addresses(interface, vip.line, [_address_text(vip)])


def _add_address(vip: Element, vhid: Vhid, host: BsdHost) -> None:
    host.add_address(vhid, vip.line_of("subnet"), _address_text(vip))


def _address_text(vip: Element) -> str:
    return f"{vip.text_of('subnet')}/{vip.text_of('subnet_bits')}".removesuffix("/")
