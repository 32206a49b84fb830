"""How to ask the kernel: netlink, nftables and conntrack. It knows none of our rules."""
