"""One group on this host: connects its election and its addresses to the network, the kernel and the guardian.

runner        takes every input, and passes the effects of the election on to the other parts
breaker       keeps an unexpected error inside the group
carriers      what the links of the group mean for its election
health        runs its checks, with health_http
wanted        what the host should have for the group, or why it cannot serve; a pure function
subnet        whether the interface has lost the subnet of the group; pure as well
route_watch   looks for a route to the clients if the interface has no address
mac_choice    which MAC the group answers from
placement     compares what the host should have with what it has, and changes what differs
device        the macvlan with the virtual MAC
addresses     adds and removes the addresses, and keeps the guardian informed
route_keeper  keeps the routes and rules of a master
lease         lets the addresses answer only while the master advertises
parking       lets them outlast the replacement of a pod
wire          sends adverts, questions and announcements
succession    finds the next master of a planned handover, and waits until it has prepared
hooks         runs the user's programs
objections    keeps members from taking the own address of one of them
mismatches    explains why the adverts of another member are rejected
reports       counts what happens in statistics, and makes events of it
state         what these parts share

Nothing here blocks, because the netlink thread asks the kernel, and hooks and logs have processes and threads of their own.
"""
