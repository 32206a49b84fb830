apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: carpnodes.kubecarp.io
spec:
  group: kubecarp.io
  scope: Cluster
  names:
    kind: CarpNode
    listKind: CarpNodeList
    plural: carpnodes
    singular: carpnode
    categories:
    - kubecarp
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources:
      status: {}
    additionalPrinterColumns:
    - name: Sidecar
      type: boolean
      jsonPath: .status.sidecar.running
      description: The sidecar answers
    - name: Generation
      type: integer
      jsonPath: .metadata.generation
      description: What should run
    - name: Running
      type: integer
      jsonPath: .status.observedGeneration
      description: What runs
    - name: Version
      type: string
      jsonPath: .status.sidecar.version
      description: Version of the sidecar
    - name: Problem
      type: string
      jsonPath: .status.problems[0]
      description: Why the newest does not run
      priority: 1
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    schema:
      openAPIV3Schema:
        type: object
        description: 'The groups of one node: what it should run and what it sees. Made by the operator for every Node.'
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            type: object
            description: What the node should run. Written by the operator; changes by hand are undone.
            properties:
              rollCall:
                type: integer
                format: int64
                minimum: 0
                maximum: 9007199254740992
                description: Raised by the operator to get a fresh report.
              groups:
                type: array
                maxItems: 1024
                description: The groups of which this node is a member.
                x-kubernetes-list-type: atomic
                items:
                  type: object
                  description: One group, in the sidecar's terms (docs/reference/configuration.md).
                  required:
                  - name
                  - vhid
                  - addresses
                  - authentication
                  properties:
                    name: &id001
                      type: string
                      maxLength: 63
                      description: Name of the CarpGroup.
                      minLength: 1
                    vhid:
                      type: integer
                      format: int32
                      minimum: 1
                      maximum: 255
                      description: The virtual host ID, unique on the network, also among VRRP routers.
                    addresses:
                      type: array
                      maxItems: 32
                      description: The virtual addresses, 1 to 32, IPv4 and IPv6 mixed. They move together.
                      items:
                        type: string
                        maxLength: 49
                        description: One entry.
                        x-kubernetes-validations:
                        - rule: isIP(self) || isCIDR(self)
                          message: not an IP address; write it as 192.0.2.10 or 2001:db8::10
                      minItems: 1
                    interface:
                      type: string
                      maxLength: 15
                      description: The name of the interface that carries the group.
                    interfacePattern:
                      type: string
                      maxLength: 64
                      description: A regular expression for the name of the interface, such as ^en. Of several matches the
                        one whose subnet holds the first address is taken, else the first by name.
                    advskew:
                      type: integer
                      format: int32
                      minimum: 0
                      maximum: 255
                      description: Instead of the priority, the same on CARP's scale (255 - priority).
                    advertisementInterval:
                      type: string
                      maxLength: 32
                      description: 'Time between two adverts, 10ms to 60s in Strict mode. Compatible: whole seconds, 1s to
                        254s.'
                      pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    authentication:
                      type: object
                      description: How adverts are signed.
                      properties:
                        mode:
                          type: string
                          maxLength: 10
                          description: 'Strict if all members run kubecarp, otherwise Compatible. Strict: HMAC-SHA-256 over
                            everything, replays refused. Compatible: carp(4) of OpenBSD, FreeBSD, NetBSD and ucarp; SHA-1,
                            whole seconds, and no defence against replayed or altered adverts.'
                        dialect:
                          type: string
                          maxLength: 7
                          description: In Compatible mode, OpenBSD if all other members run OpenBSD. That system compares
                            demotion before advskew.
                        secretName:
                          type: string
                          maxLength: 253
                          description: The Secret with the key ring, in the operator's namespace.
                        owner:
                          type: string
                          maxLength: 63
                          description: UID of the CarpGroup that has the keys. A group that was deleted and created again
                            has new keys with the old names.
                        sign:
                          type: string
                          maxLength: 63
                          description: Entry of the Secret whose key signs.
                        accept:
                          type: array
                          maxItems: 8
                          description: Further entries whose keys are accepted while a key is rotated.
                          items:
                            type: string
                            maxLength: 63
                            description: An entry.
                      required:
                      - mode
                      - sign
                    macAddress:
                      type: string
                      maxLength: 9
                      description: 'Which MAC the addresses answer from. Virtual: 00:00:5e:00:01:VHID, so ARP caches stay
                        right in a failover. Interface: the interface''s own, for networks that refuse a second MAC. Auto:
                        the virtual one where it works.'
                    virtualMAC:
                      type: boolean
                      description: Old spelling, which still works. Use macAddress instead.
                    preemption:
                      type: object
                      description: Whether a better member takes the addresses from a worse master. Off, a node that comes
                        back leaves them where they are. A member that is demoted (health check, maintenance) gives way in
                        either case.
                      properties:
                        enabled:
                          type: boolean
                          description: Take the addresses back from a worse master.
                        delay:
                          type: string
                          maxLength: 32
                          description: How long a member waits after its start before it preempts.
                          pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    peers:
                      type: object
                      description: How adverts reach the other members.
                      properties:
                        mode:
                          type: string
                          maxLength: 9
                          description: Multicast, or Unicast for networks that filter multicast. Multicast goes to 224.0.0.18
                            and ff02::12. Unicast goes to every other member, whose addresses the operator fills in.
                        addresses:
                          type: array
                          maxItems: 255
                          description: With Unicast, the address of every other member.
                          items:
                            type: string
                            maxLength: 64
                            description: One entry.
                    healthChecks:
                      type: array
                      maxItems: 8
                      description: Checks that each member runs on itself. They are much like Kubernetes probes. A member
                        is demoted until its checks pass.
                      items:
                        type: object
                        description: One entry.
                        required:
                        - name
                        properties:
                          name:
                            type: string
                            maxLength: 63
                            description: A name that no other check of the group has.
                          period:
                            type: string
                            maxLength: 32
                            description: Time between two runs.
                            pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                          timeout:
                            type: string
                            maxLength: 32
                            description: Time that one run may take.
                            pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                          initialDelay:
                            type: string
                            maxLength: 32
                            description: Time before the first run.
                            pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                          successThreshold:
                            type: integer
                            format: int32
                            minimum: 1
                            maximum: 1000
                            description: Runs in a row that must pass. A check that fails again soon after it recovered has
                              to pass for longer, up to five minutes.
                          failureThreshold:
                            type: integer
                            format: int32
                            minimum: 1
                            maximum: 1000
                            description: Runs in a row that must fail.
                          restartGrace:
                            type: string
                            maxLength: 32
                            description: How long a check that passes ignores refused connections, so that its server can
                              restart. Other failures count as usual.
                            pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                          httpGet:
                            type: object
                            description: Passes when the answer has one of the statuses.
                            required:
                            - port
                            properties:
                              port:
                                type: integer
                                format: int32
                                minimum: 1
                                maximum: 65535
                                description: The port.
                              host:
                                type: string
                                maxLength: 253
                                description: Where to connect. $(NODE_IP) stands for the address of the node in Kubernetes.
                              path:
                                type: string
                                maxLength: 1024
                                description: The path.
                              scheme:
                                type: string
                                maxLength: 5
                                description: HTTP or HTTPS. Certificates are not verified.
                              serverName:
                                type: string
                                maxLength: 253
                                description: The name of the server in the TLS handshake (SNI).
                              statuses:
                                type: array
                                maxItems: 32
                                description: The HTTP statuses that pass, such as [200, 401].
                                items:
                                  type: integer
                                  format: int32
                                  minimum: 100
                                  maximum: 599
                                  description: One entry.
                              headers:
                                type: array
                                maxItems: 16
                                description: Headers of the request.
                                items:
                                  type: object
                                  description: One entry.
                                  properties:
                                    name:
                                      type: string
                                      maxLength: 256
                                      description: Name.
                                    value:
                                      type: string
                                      maxLength: 1024
                                      description: Value.
                          tcpSocket:
                            type: object
                            description: Passes when a connection opens.
                            required:
                            - port
                            properties:
                              port:
                                type: integer
                                format: int32
                                minimum: 1
                                maximum: 65535
                                description: The port.
                              host:
                                type: string
                                maxLength: 253
                                description: Where to connect. $(NODE_IP) stands for the address of the node in Kubernetes.
                          ping:
                            type: object
                            description: Passes when a host, such as the gateway, answers an ICMP echo request.
                            required:
                            - host
                            properties:
                              host:
                                type: string
                                maxLength: 253
                                description: The address to ask, such as "192.0.2.1".
                              interface:
                                type: string
                                maxLength: 15
                                description: The interface that sends the request.
                          link:
                            type: object
                            description: Passes while an interface exists and has a carrier. It reacts to changes at once,
                              whatever the period is.
                            required:
                            - interface
                            properties:
                              interface:
                                type: string
                                maxLength: 15
                                description: The name of an interface, such as "eth1".
                          exec:
                            type: object
                            description: Passes when a program, run without a shell, ends with 0. It runs inside the sidecar's
                              container. Nodes leave such a check out, and the group is Degraded, unless the administrator
                              has set sidecar.allowExecChecks in the values of the chart.
                            required:
                            - command
                            properties:
                              command:
                                type: array
                                maxItems: 32
                                description: A program and its arguments, such as ["/usr/bin/pg_isready", "-q"].
                                items:
                                  type: string
                                  maxLength: 1024
                                  description: One entry.
                          demotion:
                            description: A failure adds this much to the demotion, or takes the member out of the election
                              (Exclude).
                            x-kubernetes-int-or-string: true
                            anyOf:
                            - type: integer
                            - type: string
                            maxLength: 7
                      x-kubernetes-list-type: atomic
                    requiredChecks:
                      type: integer
                      format: int32
                      minimum: 1
                      maximum: 1000
                      description: How many health checks have to pass. As long as that many do, the others do not demote
                        the member.
                    syncGroup:
                      type: string
                      maxLength: 63
                      description: Groups with the same name here stay on one host. If it cannot serve one of them, it gives
                        way in all. They have the priorities of the oldest one.
                    network:
                      type: object
                      description: How replies reach clients, for a VLAN in which the nodes have no address or no default
                        route. Only replies from the addresses of the group take these ways, and only where they would take
                        the node's default route.
                      properties:
                        subnets:
                          type: array
                          maxItems: 8
                          description: The subnets of the addresses with their prefix length, such as ["198.51.100.0/24"].
                            Clients there get replies directly.
                          items:
                            type: string
                            maxLength: 49
                            description: One entry.
                        routes:
                          type: array
                          maxItems: 16
                          description: Routes for replies to clients behind a router, such as ["default via 198.51.100.1"].
                            Each is NETWORK via ROUTER.
                          items:
                            type: string
                            maxLength: 100
                            description: One entry.
                    detection:
                      type: string
                      maxLength: 8
                      description: 'How a backup finds out that a master whose advert is late is dead. Probe: it asks the
                        master''s host and sidecar. DeadTime: it waits until three are missing.'
                    suspicion:
                      type: boolean
                      description: Old spelling, which still works. Use detection instead.
                    demotion:
                      type: integer
                      format: int32
                      minimum: 0
                      maximum: 254
                      description: A standing demotion, such as for maintenance.
                    fence:
                      type: string
                      maxLength: 8
                      description: 'How a master that hangs is cut off. Auto: by nftables, before the next master takes over,
                        if the kernel has it and the interval is at least 50ms. Otherwise, and with Lifetime, its addresses
                        expire within 3 s. Required: nodes without nftables do not become master.'
                    hostPorts:
                      type: string
                      maxLength: 6
                      description: Whether programs that listen on all addresses of the host, such as sshd, can be reached
                        at the virtual ones. With Closed, ping and Services still work. It needs nftables in the kernel of
                        the nodes.
                    nodePorts:
                      type: string
                      maxLength: 6
                      description: Whether the NodePorts of Kubernetes can be reached at the virtual IPs. kube-proxy in the
                        mode iptables accepts them there, even from clients outside loadBalancerSourceRanges. Closed needs
                        nftables in the kernel of the nodes.
                    nodePortRanges:
                      type: array
                      maxItems: 8
                      description: The ports that node_ports closes. In Kubernetes, the operator sets them.
                      items:
                        type: string
                        maxLength: 11
                        description: One entry.
                    servicePorts:
                      type: array
                      maxItems: 1024
                      description: Exceptions from node_port_ranges, such as ["192.0.2.10 TCP 32400"]. In Kubernetes, the
                        operator sets them.
                      items:
                        type: string
                        maxLength: 64
                        description: One entry.
                    resetAfter:
                      type: string
                      maxLength: 32
                      description: How long a former master may be silent before its TCP clients are reset, at least 600ms,
                        or Never. Without this, a client that only waits or listens does not learn of a failover. The members
                        need TCP port 9112 between them.
                      pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$|^Never$
                    version:
                      type: string
                      maxLength: 63
                      description: Any text, which the status repeats. The operator changes it whenever the entry changes.
                    handover:
                      type: object
                      description: A handover to carry out once, if this node is the master.
                      required:
                      - id
                      - requestedAt
                      properties:
                        id:
                          type: string
                          maxLength: 63
                          description: 'Identifies the request: it is never carried out twice.'
                        to:
                          type: string
                          maxLength: 64
                          description: 'Address of the member that should take over; left out: the best.'
                        force:
                          type: boolean
                          description: Also to a member that cannot serve.
                        requestedAt:
                          type: string
                          format: date-time
                          description: When it was asked for; an old request is ignored.
              keys:
                type: object
                description: The keys of these groups, encrypted for this node alone (HPKE, RFC 9180).
                required:
                - version
                - sealed
                properties:
                  version:
                    type: string
                    maxLength: 63
                    description: Changes with the keys and with the key pair of the node.
                  sealed:
                    type: string
                    maxLength: 1048576
                    description: The encrypted keys, in base64.
          status:
            type: object
            description: What the node runs and sees. Written by its agent alone, on changes.
            properties:
              observedGeneration:
                type: integer
                format: int64
                minimum: 0
                maximum: 9007199254740992
                description: The generation of this object that the sidecar runs.
              problems:
                type: array
                maxItems: 32
                description: What of the newest generation does not run, and why.
                items:
                  type: string
                  maxLength: 1024
                  description: A sentence.
              agent:
                type: object
                description: The agent.
                properties:
                  version:
                    type: string
                    maxLength: 32
                    description: Its version.
                  publicKey:
                    type: string
                    maxLength: 64
                    description: The operator encrypts the keys of the groups with it (X25519, in base64).
              sidecar:
                type: object
                description: The sidecar.
                properties:
                  running:
                    type: boolean
                    description: It answers.
                  version:
                    type: string
                    maxLength: 32
                    description: Its version.
                  started:
                    type: string
                    format: date-time
                    description: When it started.
              interfaces:
                type: array
                maxItems: 64
                description: Interfaces of the node that could carry a group.
                x-kubernetes-list-type: atomic
                items:
                  type: object
                  description: One interface.
                  required:
                  - name
                  properties:
                    name:
                      type: string
                      maxLength: 15
                      description: Its name.
                    state:
                      type: string
                      maxLength: 4
                      description: Up or Down.
                    addresses:
                      type: array
                      maxItems: 64
                      description: The node's own addresses on it.
                      items:
                        type: string
                        maxLength: 49
                        description: An address.
                    vhidsInUse:
                      type: array
                      maxItems: 255
                      description: What other VRRP routers and CARP groups advertise there.
                      items:
                        type: integer
                        format: int32
                        minimum: 1
                        maximum: 255
                        description: A VHID.
              detour:
                type: object
                description: How this node keeps the connections of Services alive (docs/explanation/detour.md).
                properties:
                  active:
                    type: boolean
                    description: The detour can work on this node.
                  reason:
                    type: string
                    maxLength: 1024
                    description: Why it cannot.
                  probing:
                    type: boolean
                    description: It looks for dead hosts. That works without kube-proxy too.
                  problems:
                    type: array
                    maxItems: 8
                    description: What fails now.
                    items:
                      type: string
                      maxLength: 1024
                      description: A sentence.
                  isolated:
                    type: boolean
                    description: Most hosts do not answer, so this node suspects its own network.
                  avoidedHosts:
                    type: array
                    maxItems: 64
                    description: Hosts that have fallen silent. If the detour is active, their pods get no new connections
                      from this node.
                    items:
                      type: object
                      description: One host.
                      required:
                      - name
                      - since
                      properties:
                        name:
                          type: string
                          maxLength: 253
                          description: Its Node.
                        state:
                          type: string
                          maxLength: 16
                          description: Silent, Dead or Returning.
                        since:
                          type: string
                          format: date-time
                          description: When it fell silent.
                  unknownHosts:
                    type: array
                    maxItems: 64
                    description: Hosts that answer no ping and are not avoided.
                    items:
                      type: string
                      maxLength: 253
                      description: A Node.
                  translatedServices:
                    type: integer
                    format: int64
                    minimum: 0
                    maximum: 9007199254740992
                    description: Services that are led around these hosts.
                  skippedServices:
                    type: array
                    maxItems: 16
                    description: Services with pods on these hosts that are left to kube-proxy.
                    items:
                      type: object
                      description: One Service.
                      properties:
                        name:
                          type: string
                          maxLength: 253
                          description: Its namespace and name.
                        reason:
                          type: string
                          maxLength: 1024
                          description: Why.
                  olderConnections:
                    type: integer
                    format: int64
                    minimum: 0
                    maximum: 9007199254740992
                    description: Open connections at addresses that this node has handed over.
                  hasAddresses:
                    type: boolean
                    description: It still had addresses of Services when it counted these.
                  neighbors:
                    type: array
                    maxItems: 2
                    description: The next node by address whose detour answers, in each IP version.
                    items:
                      type: string
                      maxLength: 253
                      description: The address of a node.
                  handoverWarnings:
                    type: array
                    maxItems: 8
                    description: Why a planned move would reset open connections.
                    items:
                      type: string
                      maxLength: 1024
                      description: A sentence.
                  spread:
                    type: array
                    maxItems: 256
                    description: Which nodes serve the spread addresses that this node has.
                    items:
                      type: object
                      description: Addresses with the same shares.
                      properties:
                        addresses:
                          type: array
                          maxItems: 1024
                          description: The addresses.
                          items:
                            type: string
                            maxLength: 49
                            description: An address.
                        nodes:
                          type: array
                          maxItems: 255
                          description: The nodes that may serve them; with policy Local, those that have a ready pod.
                          items:
                            type: object
                            description: One node.
                            required:
                            - name
                            - slots
                            properties:
                              name:
                                type: string
                                maxLength: 253
                                description: Its Node.
                              slots:
                                type: integer
                                format: int32
                                minimum: 0
                                maximum: 512
                                description: How many of the 512 slots it has. A slot is a share of the clients.
                              reason:
                                type: string
                                maxLength: 64
                                description: 'Why it has none: Avoided, NoDetour or Filtered.'
                        problem:
                          type: string
                          maxLength: 1024
                          description: Why this node serves them alone.
              outdatedView:
                type: string
                maxLength: 1024
                description: 'Why the agent''s view of Services and their pods is old. Left out: it is up to date.'
              hostPorts:
                type: array
                maxItems: 128
                description: The hostPorts that the CNI plugin portmap has opened at every address of the node.
                items:
                  type: object
                  description: One port.
                  required:
                  - port
                  - protocol
                  properties:
                    port:
                      type: integer
                      format: int32
                      minimum: 0
                      maximum: 65535
                      description: Its number.
                    protocol:
                      type: string
                      maxLength: 4
                      description: TCP, UDP or SCTP.
                    legacy:
                      type: boolean
                      description: It is in the rules of iptables-legacy, where the sidecar cannot close it.
              rollCall:
                type: integer
                format: int64
                minimum: 0
                maximum: 9007199254740992
                description: The last roll call that the agent has seen.
              kubeProxyPort:
                type: integer
                format: int32
                minimum: 1
                maximum: 65535
                description: The port at which kube-proxy has answered since the agent started.
              gateways:
                type: array
                maxItems: 16
                description: Routers behind the node's default routes.
                items:
                  type: string
                  maxLength: 49
                  description: An address.
              groups:
                type: array
                maxItems: 1024
                description: The groups, as the sidecar sees them.
                x-kubernetes-list-type: atomic
                items:
                  type: object
                  description: One group, as this node's sidecar sees it.
                  required:
                  - name
                  - state
                  properties:
                    name: *id001
                    version:
                      type: string
                      maxLength: 63
                      description: Version of the entry of the spec that the sidecar runs.
                    vhid:
                      type: integer
                      format: int32
                      minimum: 1
                      maximum: 255
                      description: Virtual host ID.
                    state:
                      type: string
                      maxLength: 8
                      description: Init, Backup, Master or Handover.
                      enum:
                      - Init
                      - Backup
                      - Master
                      - Handover
                    since:
                      type: string
                      format: date-time
                      description: When it entered the state.
                    reason:
                      type: string
                      maxLength: 64
                      description: Why (docs/reference/control-socket.md).
                    interface:
                      type: string
                      maxLength: 15
                      description: The interface.
                    interfaceState:
                      type: string
                      maxLength: 7
                      description: Up, Down or Missing.
                      enum:
                      - Up
                      - Down
                      - Missing
                    source:
                      type: string
                      maxLength: 64
                      description: The address that its adverts come from, or its id if it has no address.
                    advskew:
                      type: integer
                      format: int32
                      minimum: 0
                      maximum: 255
                      description: Its rank.
                    demotion:
                      type: object
                      description: How far the member is demoted and why.
                      properties:
                        total:
                          type: integer
                          format: int32
                          minimum: 0
                          maximum: 65535
                          description: The sum.
                        excluded:
                          type: boolean
                          description: Out of the election.
                        reasons:
                          type: array
                          maxItems: 32
                          description: Parts of the sum.
                          items:
                            type: object
                            description: One part.
                            required:
                            - name
                            properties:
                              name:
                                type: string
                                maxLength: 128
                                description: Whose.
                              amount:
                                type: integer
                                format: int32
                                minimum: 0
                                maximum: 65535
                                description: 'How much; absent: it excludes.'
                    fitness:
                      type: string
                      maxLength: 16
                      description: 'Recovering, or why it cannot serve: Failing (health checks) or Unreachable (its host).
                        Left out: it can serve.'
                    parked:
                      type: boolean
                      description: The addresses stay in the kernel of the node while its sidecar is replaced.
                    interfaceMac:
                      type: boolean
                      description: 'The addresses answer from the MAC of the interface. Left out: from a virtual MAC.'
                    missingAddresses:
                      type: array
                      maxItems: 32
                      description: Addresses that the master's kernel does not hold.
                      items:
                        type: string
                        maxLength: 64
                        description: An address.
                    addresses:
                      type: array
                      maxItems: 32
                      description: Old spelling, which still works. Use missingAddresses instead.
                      items:
                        type: object
                        description: One address.
                        required:
                        - address
                        - held
                        properties:
                          address:
                            type: string
                            maxLength: 49
                            description: The address.
                          held:
                            type: boolean
                            description: The kernel holds it.
                    master:
                      type: object
                      description: The master whose adverts it receives, or itself.
                      properties:
                        source:
                          type: string
                          maxLength: 64
                          description: Address its adverts come from.
                        local:
                          type: boolean
                          description: It is this node.
                    mastersSeen:
                      type: integer
                      format: int32
                      minimum: 0
                      maximum: 255
                      description: Masters seen now, itself included; more than one is a split brain.
                    transitions:
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740992
                      description: State changes since the sidecar started.
                    splitBrains:
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740992
                      description: Other masters met since the sidecar started.
                    authenticationFailed:
                      type: boolean
                      description: Adverts with a wrong signature were heard during the last minute.
                    addressConflict:
                      type: object
                      description: A host without CARP answered for an address during the last minute.
                      properties:
                        mac:
                          type: string
                          maxLength: 32
                          description: Its MAC.
                        at:
                          type: string
                          format: date-time
                          description: When it was seen.
                    healthChecks:
                      type: array
                      maxItems: 8
                      description: Health checks.
                      items:
                        type: object
                        description: One check.
                        required:
                        - name
                        properties:
                          name:
                            type: string
                            maxLength: 63
                            description: Its name.
                          passing:
                            type: boolean
                            description: Absent while it is pending.
                          message:
                            type: string
                            maxLength: 1024
                            description: What it said when it failed.
                          httpStatus:
                            type: integer
                            format: int32
                            minimum: 0
                            maximum: 999
                            description: The HTTP status that made it fail; 0 if it failed without one.
                    fence:
                      type: object
                      description: What silences the member if it hangs while it is master.
                      required:
                      - active
                      properties:
                        active:
                          type: string
                          maxLength: 8
                          description: Nftables (a lease that ends) or Lifetime (that of its addresses).
                        reason:
                          type: string
                          maxLength: 1024
                          description: Why nftables does not silence it.
                    servicesWithoutPods:
                      type: array
                      maxItems: 128
                      description: Services at the master's addresses that have no ready pod.
                      items:
                        type: string
                        maxLength: 253
                        description: Its namespace and name.
                    warnings:
                      type: array
                      maxItems: 16
                      description: What else a person should know.
                      items:
                        type: string
                        maxLength: 1024
                        description: A sentence.
                    handover:
                      type: object
                      description: The last handover that was asked for.
                      properties:
                        id:
                          type: string
                          maxLength: 63
                          description: The request.
                        result:
                          type: string
                          maxLength: 8
                          description: Started or Refused.
                        message:
                          type: string
                          maxLength: 1024
                          description: Why it was refused.
