"""Runs carp-detour as on a kernel that lacks some expressions or targets: ``python -P poor_kernel.py dup,TEE run ...``.

It misspells their names in each request, so the real kernel refuses them with the error that it has for a missing one.
"""

import runpy
import socket
import struct
import sys

_NAME = 1
"""The attribute that names an expression, and also a target."""


def _attribute(name):
    return struct.pack("=HH", 4 + len(name) + 1, _NAME) + name.encode() + b"\0"


def misspell(names):
    send = socket.socket.send

    def send_misspelled(channel, data, *flags):
        if channel.family == socket.AF_NETLINK:
            for name in names:
                data = bytes(data).replace(_attribute(name), _attribute(name[:-1] + "_"))
        return send(channel, data, *flags)

    socket.socket.send = send_misspelled


if __name__ == "__main__":
    misspell(sys.argv.pop(1).split(","))
    runpy.run_module("carp_detour", run_name="__main__")
