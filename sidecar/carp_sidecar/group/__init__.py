"""Runs one CARP group on this host. Read ``runner.py`` first.

A group is a set of virtual IPs with one VHID, for which several hosts (its members) elect a master.
``carp_protocol`` makes the decisions, and defines the terms of the election. This package connects
those decisions to the network, the kernel and the guardian, the parent process that cleans up if
the daemon is killed. The *fence* is a set of nftables rules that silences the addresses if the
daemon hangs. A *foreign router* is a VRRP router or an unrelated CARP host with the group's VHID,
and so with its virtual MAC.

runner             receives every input, and dispatches the election's effects to the other parts
fast_path          handles the adverts of a settled group without the other parts
breaker            keeps an unexpected exception from affecting other groups
carriers           decides what the carrier of each interface means for the election
desired            computes the desired state of the host, or why the group cannot run (no IO)
subnet             detects that the interface has lost the group's subnet (no IO)
route_watch        polls for a route to the clients and for the default route
mac_choice         chooses between the virtual MAC and the MAC of the interface
placement          reconciles the actual state of the host with the desired state
device             manages the macvlan device that has the virtual MAC
addresses          adds and removes the virtual IPs, and keeps the guardian informed
route_keeper       keeps the master's routes and policy rules in the kernel
lease              makes sure that the virtual IPs answer only while the master sends adverts
parking            keeps the virtual IPs in the kernel while the daemon's pod is replaced
hold_keeper        keeps a new master from resetting the connections of its silent predecessor
direct_path        carries the group's packets by unicast if multicast or the advert network fails
sender             sends adverts, probes and gratuitous ARP
succession         finds the successor for a planned handover, and waits until it is prepared
hooks              runs the user's programs
own_source         makes a master connect to its Services from the own address of its node
own_address_guard  keeps the group from taking over the regular address of one of its members
first_claim        keeps the group from taking an address that another machine has
claim_watch        gives an address back if its owner answers after all
owner_probes       sends the probes of those two, and knows the MACs of the members
mismatches         explains why the adverts of another member are rejected
peer_list          finds the members of a unicast group that are missing from a list of peers
reports            turns what happens into events, and counts it in ``statistics``
state              holds the state that these parts share

Nothing here blocks the event loop. A separate thread talks to the kernel over netlink, hooks run in
their own processes, and another thread writes the log.
"""
