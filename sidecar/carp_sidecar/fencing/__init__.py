"""The *fence*: nftables rules that silence a master whose daemon hangs or has died.

Without the fence, the kernel of that host would keep answering for the virtual IPs. So the rules
drop a group's packets unless the group has a *lease*, which expires in the kernel and which each
advert renews. Read ``rules.py`` first.

The same tables have three more jobs. ``hold_rules.py`` suppresses TCP resets after a takeover,
``port_rules.py`` closes the host's ports at the virtual IPs, and ``reply_rules.py`` marks replies.

A host with a virtual MAC on a bridge has one more table, which ``bridge_rules.py`` describes.
"""
