"""Faults of one host that end by themselves, and its death. A function with a length returns when its fault is over."""

import contextlib
import os
import signal
import subprocess
import time
from pathlib import Path

from lab.hosts.namespace import COMMAND_TIMEOUT_S, LabError
from lab.hosts.network import BRIDGE_FORWARDING


@contextlib.contextmanager
def _cut_off(lab, host):
    """The program that ends the fault starts beforehand, because its start would make the fault longer."""
    commands = "".join(f"link set dev {port.device} state {BRIDGE_FORWARDING}\n" for port in host.ports)
    with subprocess.Popen(lab.switch.command(["bridge", "-batch", "-"]), stdin=subprocess.PIPE, text=True) as bridge:
        lab.cut(host)
        yield
        bridge.communicate(commands, COMMAND_TIMEOUT_S)
    if bridge.returncode:
        raise LabError(f"the ports of {host.name} do not forward again")


def _signal(pids, number):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _is_stoppable(pid):
    """nsenter stops by itself when its child does."""
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/comm").read_text() != "nsenter\n"
    return False


@contextlib.contextmanager
def paused(lab, host):
    """The host's ports pass nothing, and its programs stand still. The timers of its kernel keep running."""
    pids = host.namespace.processes()
    with _cut_off(lab, host):
        _signal(filter(_is_stoppable, pids), signal.SIGSTOP)
        yield
    _signal(pids, signal.SIGCONT)


def die(lab, host):
    """Silence the host for good, and return that moment. Remove its processes only after the measurement.

    Their removal needs the processors and the network lock of the kernel, which the surviving hosts share.
    """
    pids = list(filter(_is_stoppable, host.namespace.processes()))
    lab.cut(host)
    died = time.monotonic()
    _signal(pids, signal.SIGSTOP)
    return died


def cut(lab, host, length_s):
    with _cut_off(lab, host):
        time.sleep(length_s)


def pause(lab, host, length_s):
    with paused(lab, host):
        time.sleep(length_s)


def hang(pids, length_s):
    """Only these processes stand still."""
    _signal(pids, signal.SIGSTOP)
    time.sleep(length_s)
    _signal(pids, signal.SIGCONT)


def lose_carrier(lab, host, length_s):
    lab.unplug(host)
    time.sleep(length_s)
    lab.plug(host)


def flap(lab, host, period_s, count):
    """The carrier is down for the first second of each period."""
    for number in range(count):
        time.sleep(period_s - 1 if number else 0)
        lose_carrier(lab, host, 1)


def restart_switch(lab, _host, length_s):
    devices = [link["ifname"] for link in lab.switch.ip_json("link", "show", "type", "veth")]
    lab.switch.ip(*(f"link set {device} down" for device in devices))
    time.sleep(length_s)
    lab.switch.ip(*(f"link set {device} up" for device in devices))
