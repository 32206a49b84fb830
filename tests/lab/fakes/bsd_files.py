"""Sample files of BSD hosts, firewalls and ucarp for ``carp-sidecar import``, and readers for its output."""

import tomllib
from pathlib import PurePath

import yaml

from carp_operator.api.group import read_group
from carp_operator.api.group_schema import group_crd
from carp_operator.cli.static.schema_check import check, with_defaults
from carp_protocol.settings.reader import read_document

PASSWORD = "hunter2"
SYSCTL_CONF = "kern.ipc.somaxconn=1024\nnet.inet.carp.preempt=1  # take the addresses back\n"

RC_CONF = """\
hostname="gate-a.example.org"  # it's the first one
secret='hunter2'
: ${skew:=20}
ifconfig_em0="inet 192.0.2.2 netmask 255.255.255.0 -tso"
ifconfig_em0_ipv6="inet6 2001:db8::2 prefixlen 64"
ifconfig_em0_alias0="inet vhid 1 advbase 2 advskew ${skew} pass $secret alias 192.0.2.10/32"
ifconfig_em0_alias1="inet6 2001:db8::10 prefixlen 64 vhid 1"
vlans_em1="7"
ifconfig_em1_7="inet 198.51.100.2/24"
ifconfig_em1_7_aliases="\\
    inet 198.51.100.10/24 vhid 7 advskew 20 pass hunter2 \\
    inet 198.51.100.11-12/32 vhid 7"
"""

HOSTNAME_CARP = """\
# the office
inet 192.0.2.10 255.255.255.0 192.0.2.255 vhid 1 carpdev em0 \\
    pass "hunter2" advskew 20 advbase 2
inet alias 192.0.2.11 0xffffffff NONE
inet6 alias 2001:db8::10 64
description "the office's gateway"
up
"""

IFCONFIG_CARP = """\
create
vhid 1 carpdev wm0 pass hunter2 advskew 20
inet 192.0.2.10 netmask 255.255.255.0
inet 192.0.2.11 netmask 0xffffffff alias
"""

OPNSENSE = """\
<?xml version="1.0"?>
<opnsense>
  <interfaces>
    <lan><enable>1</enable><if>igb0</if><ipaddr>192.0.2.2</ipaddr><subnet>24</subnet></lan>
    <wan><enable>1</enable><if>igb1</if><ipaddr>dhcp</ipaddr></wan>
  </interfaces>
  <hasync><disablepreempt>0</disablepreempt><pfsyncinterface/></hasync>
  <virtualip version="1.0.1">
    <vip><interface>lan</interface><mode>ipalias</mode><subnet>192.0.2.11</subnet>\
<subnet_bits>32</subnet_bits><vhid>1</vhid></vip>
    <vip>
      <interface>lan</interface><mode>carp</mode><subnet>192.0.2.10</subnet><subnet_bits>24</subnet_bits>
      <password>hunter2</password><vhid>1</vhid><advbase>2</advbase><advskew>20</advskew><peer/><peer6/>
    </vip>
    <vip>
      <interface>wan</interface><mode>carp</mode><subnet>198.51.100.10</subnet><subnet_bits>29</subnet_bits>
      <password>hunter2</password><vhid>1</vhid><advbase>1</advbase><advskew>20</advskew><peer>224.0.0.18</peer>
    </vip>
  </virtualip>
</opnsense>
"""

PFSENSE = """\
<?xml version="1.0"?>
<pfsense>
  <interfaces><lan><enable></enable><if>em0</if><ipaddr>192.0.2.2</ipaddr><subnet>24</subnet></lan></interfaces>
  <virtualip>
    <vip>
      <mode>carp</mode><interface>lan</interface><vhid>1</vhid><advskew>20</advskew><advbase>2</advbase>\
<uniqid>5f00aa</uniqid>
      <password><![CDATA[hunter2]]></password><subnet_bits>24</subnet_bits><subnet>192.0.2.10</subnet>
    </vip>
    <vip><mode>ipalias</mode><interface>_vip5f00aa</interface>\
<subnet_bits>32</subnet_bits><subnet>192.0.2.11</subnet></vip>
  </virtualip>
</pfsense>
"""

UCARP_SCRIPT = """\
#!/bin/sh
OPTIONS="-Pz -k 20"
exec /usr/sbin/ucarp --interface=eth0 --srcip=$(hostname -i) --vhid 1 --pass=hunter2 \\
    --addr=192.0.2.10 $OPTIONS >/dev/null 2>&1 &
"""

UCARP_UNIT = """\
[Unit]
Description=The shop's address (ucarp)

[Service]
Environment="OPTIONS=--preempt --advsk=20" ADDRESS=192.0.2.10
ExecStart=-/usr/sbin/ucarp -i eth0 -s 192.0.2.2 -v1 -phunter2 -a ${ADDRESS} $OPTIONS
"""

VIP_COMMON = 'PASSWORD="hunter2"\nBIND_INTERFACE="eth0"\nOPTIONS="--shutdown --preempt --advskew=20"\n'
VIP_001 = 'SOURCE_ADDRESS="192.0.2.2"\nVIP_ADDRESS="192.0.2.10"\n'

DEBIAN = """\
auto eth0
iface eth0 inet static
    address 192.0.2.2/24
    ucarp-vid 1
    ucarp-vip 192.0.2.10
    ucarp-password hunter2
    ucarp-advskew 20
    ucarp-master yes

iface eth0:ucarp inet static
    address 192.0.2.10/32
"""

_SPEC = group_crd()["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]


def read_groups(documents):
    """The groups as the sidecar reads them. A password that the user still has to write is "missing"."""
    config = read_document(
        tomllib.loads(documents.text), load_key=lambda path: documents.secrets.get(PurePath(path).name, b"missing")
    )
    return config.groups


def read_carp_groups(text):
    """The CarpGroups as the operator reads them. They have to fit the CRD."""
    groups = []
    for body in yaml.safe_load_all(text):
        assert not check(_SPEC, with_defaults(_SPEC, body["spec"]))
        groups.append(read_group(body))
        assert not groups[-1].problems
        assert not groups[-1].notices
    return groups
