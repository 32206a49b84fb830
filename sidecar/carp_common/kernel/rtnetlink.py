"""The types of the rtnetlink messages that we send or receive, from ``linux/rtnetlink.h``.

The kernel reports a change with the same type that requests it. It also answers ``RTM_GET*`` with
messages of the type ``RTM_NEW*``.
"""

RTM_NEWLINK = 16
RTM_DELLINK = 17
RTM_GETLINK = 18

RTM_NEWADDR = 20
RTM_DELADDR = 21
RTM_GETADDR = 22

RTM_NEWROUTE = 24
RTM_DELROUTE = 25
RTM_GETROUTE = 26

RTM_NEWNEIGH = 28
RTM_GETNEIGH = 30

RTM_NEWRULE = 32
RTM_DELRULE = 33
RTM_GETRULE = 34

RTM_NEWNETCONF = 80

RTM_GETNEXTHOP = 106
