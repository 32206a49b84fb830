"""Machines that have an address of a group, and are no members."""

CLAIM_CLOSED_S = 62
"""After this time, even a host that hears no other is sure that its addresses are free."""
_ARP = b"\x08\x06"
_ARP_REPLY = b"\x00\x02"


def add_owner(world, *addresses):
    """Return a new host without a sidecar that has these addresses."""
    (owner,) = world.add_hosts(1)
    for address in addresses:
        owner.kernel.add_address("eth0", f"{address}/{64 if ':' in address else 24}")
    return owner


def delay_answers(world, host, delay_s):
    """Let a host answer ARP late, as a sleeping device does."""
    send = host.port().send

    def send_late(frame):
        if frame[12:14] == _ARP and frame[20:22] == _ARP_REPLY:
            world.clock.after(delay_s, send, frame)
        else:
            send(frame)

    host.port().send = send_late


def announcements(world, hosts, address):
    """Return when these hosts have announced an IPv4 address at the MAC from which they sent."""
    packed = bytes(map(int, address.split(".")))
    ports = [host.port() for host in hosts]
    return [
        at
        for at, port, frame in world.lan.frames
        if port in ports and frame[12:14] == _ARP and frame[28:32] == frame[38:42] == packed
        if frame[22:28] == frame[6:12]
    ]
