"""The *fence*: nftables rules that silence a master whose daemon hangs or has died.

Without the fence, the kernel of that host would keep answering for the virtual IPs. So the rules
drop a group's packets unless the group has a *lease*, which expires in the kernel and which each
advert renews. Read ``rules.py`` first.

The same tables hold resets back, close ports and mark replies. Each of these jobs has its own file.
"""
