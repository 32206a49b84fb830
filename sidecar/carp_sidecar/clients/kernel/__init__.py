"""Learns the connections of the virtual IPs from the kernel, and wakes or closes them."""
