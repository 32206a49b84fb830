"""The part of ``carp-sidecar import`` that converts existing CARP setups to kubecarp.

It reads the files of FreeBSD, OpenBSD, NetBSD, OPNsense, pfSense and ucarp (a userspace CARP
daemon) in three steps. Only ``command`` does IO.

1. ``formats`` detects the format of each file, and a parser adds its settings to one ``Host``.
2. ``translation`` checks each VHID (a CARP group, identified by its virtual host ID).
3. ``documents`` writes a TOML configuration or Kubernetes manifests.

Whatever cannot be translated exactly is recorded with ``Host.leave()``, and shown to the user in a
final report. ``Host.leave_out()`` also drops the VHID. In messages, "that host" is the machine
whose files are imported. The advskew is a host's rank in the election, where the lowest wins.
"""
