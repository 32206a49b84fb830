"""Debian 12's firewalld and ufw on a ``Machine``, which has its own /etc, /var and /run. Nothing is installed.

Both programs would load kernel modules and write sysctls. They lack the right for the first, and may write only the
sysctls of their own network namespace.
"""

from lab.hosts.namespace import wait_until
from lab.machines.debian_packages import unpacked

_NEEDS = (
    r"python3-(firewall|dbus|gi|nftables|cap-ng|jsonschema|attr|pyrsistent)|gir1|libgirepository|libglib|libnm|libdbus"
)
_CONFINE = """set -e
mount -t overlay -o "lowerdir=$0/usr:/usr" none /usr
mount -t overlay -o "lowerdir=$0/lib:/usr/lib" none /usr/lib
for path in /proc/sys /proc/sys/net/ipv4 /proc/sys/net/ipv6; do mount --bind $path $path; done
mount -o remount,bind,ro /proc/sys
exec setpriv --bounding-set=-sys_module env -i PATH=/usr/sbin:/usr/bin PYTHONDONTWRITEBYTECODE=1 "$@"
"""
_BUS = """<busconfig>
<listen>unix:path=/run/dbus/system_bus_socket</listen><auth>EXTERNAL</auth>
<policy context="default"><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy>
</busconfig>"""
_LIMIT_S = 120


class Firewall:
    """Starts with the defaults of its package, and TCP port 80 open."""

    def __init__(self, machine):
        self._machine = machine
        self._root = unpacked(12, "ufw", "firewalld", "dbus-daemon", with_needs=_NEEDS)

    def _command(self, lines):
        return ["unshare", "--mount", "--propagation=slave", "sh", "-c", _CONFINE, str(self._root), "sh", "-ec", lines]

    def paste(self, lines, check=True):
        """Run commands in a shell that has the program."""
        return self._machine.run(*self._command(lines), timeout_s=_LIMIT_S, check=check)


class Firewalld(Firewall):
    RELOAD = "firewall-cmd --reload"

    def __init__(self, machine):
        super().__init__(machine)
        self.paste(f"cp -r {self._root}/etc/firewalld /etc/; mkdir -p /run/dbus; echo '{_BUS}' > /run/dbus/bus.conf")
        daemons = "dbus-daemon --fork --config-file=/run/dbus/bus.conf; exec firewalld --nofork --log-target=console"
        machine.start(self._command(daemons), machine.disk / "firewalld.log")
        wait_until(lambda: self.paste("firewall-cmd --state", check=False) == "running\n", _LIMIT_S, "it runs", 1)
        self.paste(f"firewall-cmd --permanent --add-port=80/tcp; {self.RELOAD}")


class Ufw(Firewall):
    RELOAD = "ufw reload"

    def __init__(self, machine):
        super().__init__(machine)
        self.paste(f"cp -r {self._root}/etc/ufw {self._root}/etc/default /etc/")
        self.paste("cp /usr/share/ufw/iptables/*.rules /usr/share/ufw/ufw.conf /etc/ufw/")
        self.paste("ufw allow 80/tcp; ufw --force enable")
