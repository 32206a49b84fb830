apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: carppools.kubecarp.io
spec:
  group: kubecarp.io
  scope: Cluster
  names:
    kind: CarpPool
    listKind: CarpPoolList
    plural: carppools
    singular: carppool
    categories:
    - kubecarp
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources:
      status: {}
    additionalPrinterColumns:
    - name: Assigned
      type: string
      jsonPath: .status.summary
      description: The assigned and the total addresses
    - name: Outside
      type: integer
      jsonPath: .status.outsideCount
      description: The number of Services whose address was removed from the pool
    - name: Auto
      type: boolean
      jsonPath: .spec.autoAssign
      description: Whether Services get its addresses without requesting them
    - name: Reason
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
      description: '`Serving`, or what is wrong; `kubectl describe` has the details'
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    - name: Message
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      description: Whether new Services can get an address, and if not, why
    schema:
      openAPIV3Schema:
        type: object
        description: A pool of addresses for Services of type LoadBalancer.
        required:
        - spec
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            type: object
            description: The addresses of the pool, and the Services that may use them. Only `addresses` is required.
            required:
            - addresses
            properties:
              addresses:
                type: array
                maxItems: 64
                description: The addresses that Services can get, as ranges such as 192.0.2.200-192.0.2.239 or 192.0.2.200-239,
                  subnets such as 192.0.2.192/28, or single addresses. Do not include addresses that a DHCP server hands out.
                minItems: 1
                items:
                  type: string
                  maxLength: 84
                  description: An IPv4 or IPv6 range such as 192.0.2.200-192.0.2.239 or 192.0.2.200-239, a subnet such as
                    192.0.2.192/28, or a single address. 192.0.2.200/28 means the whole subnet 192.0.2.192/28. An IPv6 range
                    without a prefix, such as ::1000-::10ff, follows the prefix of the nodes.
                  x-kubernetes-validations:
                  - rule: isIP(self) || isCIDR(self) || (self.split('-').size() == 2 && isIP(self.split('-')[0].trim()) &&
                      isIP(self.split('-')[1].trim())) || (self.split('-').size() == 2 && isIP(self.split('-')[0].trim())
                      && self.matches('^[0-9. ]+- *(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9]) *$'))
                    message: not a range of addresses; write 192.0.2.200-192.0.2.239, 192.0.2.192/28 or 192.0.2.200
                  - rule: '!(self.split(''-'').size() == 2 && isIP(self.split(''-'')[0].trim()) && isIP(self.split(''-'')[1].trim()))
                      || ip(self.split(''-'')[0].trim()).family() == ip(self.split(''-'')[1].trim()).family()'
                    message: one end of the range is an IPv4 address and the other an IPv6 address
                  - rule: '!(self.split(''-'').size() == 2 && isIP(self.split(''-'')[0].trim()) && self.matches(''^[0-9. ]+-
                      *(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9]) *$'')) || int(self.split(''-'')[0].trim().split(''.'')[3])
                      <= int(self.split(''-'')[1].trim())'
                    message: the range ends before it begins; write 192.0.2.200-239 for a range, or 192.0.2.0/24 for a subnet
                  - rule: '!(self.split(''-'').size() == 2 && isIP(self.split(''-'')[0].trim()) && isIP(self.split(''-'')[1].trim())
                      && !self.contains('':'')) || int(self.split(''-'')[0].trim().split(''.'')[0]) * 16777216 + int(self.split(''-'')[0].trim().split(''.'')[1])
                      * 65536 + int(self.split(''-'')[0].trim().split(''.'')[2]) * 256 + int(self.split(''-'')[0].trim().split(''.'')[3])
                      * 1 <= int(self.split(''-'')[1].trim().split(''.'')[0]) * 16777216 + int(self.split(''-'')[1].trim().split(''.'')[1])
                      * 65536 + int(self.split(''-'')[1].trim().split(''.'')[2]) * 256 + int(self.split(''-'')[1].trim().split(''.'')[3])
                      * 1'
                    message: the range ends before it begins; look for a missing digit, or exchange its ends
                    messageExpression: '''the range ends before it begins; look for a missing digit, or write '' + self.split(''-'')[1].trim()
                      + ''-'' + self.split(''-'')[0].trim()'
              autoAssign:
                type: boolean
                description: If false, a Service gets an address from this pool only if it requests the pool (annotation kubecarp.io/pool)
                  or the address (kubecarp.io/addresses).
                default: true
              shareAcrossNamespaces:
                type: boolean
                description: If true, Services of different namespaces can share an address of this pool (annotation kubecarp.io/share).
                  A Service that may use the pool and has the key can take the free ports of that address. By default, only
                  Services of one namespace can.
              priority:
                type: integer
                format: int32
                minimum: -1000
                maximum: 1000
                description: If a Service may use several pools, the one with the highest priority is tried first. At the
                  same priority, a pool with a selector comes before one without.
                default: 0
              namespaceSelector:
                type: object
                description: Selects, by label, the namespaces whose Services may use the pool. By default, all may. A Service
                  that is no longer selected loses its address of this pool.
                properties: &id001
                  matchLabels:
                    type: object
                    description: The labels that an object must have, with exactly these values.
                    maxProperties: 64
                    additionalProperties:
                      type: string
                      maxLength: 63
                  matchExpressions:
                    type: array
                    maxItems: 64
                    description: Requirements on the labels of an object. All of them must be met.
                    items:
                      type: object
                      description: A requirement on one label.
                      x-kubernetes-validations:
                      - rule: 'self.operator in [''In'', ''NotIn''] ? has(self.values) && self.values.size() > 0 : !has(self.values)
                          || self.values.size() == 0'
                        message: In and NotIn need values; Exists and DoesNotExist take none
                      required:
                      - key
                      - operator
                      properties:
                        key:
                          type: string
                          maxLength: 317
                          description: The key of the label.
                        operator:
                          type: string
                          maxLength: 12
                          description: How the label relates to the values.
                          enum:
                          - In
                          - NotIn
                          - Exists
                          - DoesNotExist
                        values:
                          type: array
                          maxItems: 64
                          description: The values for the operators In and NotIn.
                          items:
                            type: string
                            maxLength: 63
                            description: A value.
              serviceSelector:
                type: object
                description: Selects, by label, the Services that may use the pool. By default, all may. A Service that is
                  no longer selected loses its address of this pool.
                properties: *id001
              spread:
                type: string
                maxLength: 5
                description: Whether several nodes serve each address. With `TCP`, the master forwards a share of the TCP
                  connections of Services without session affinity to other nodes, which answer them directly. `Nodes` does
                  so for UDP and session affinity too. With `None`, the default, the master serves alone. The annotation kubecarp.io/spread
                  of a Service overrides this field.
                enum:
                - None
                - TCP
                - Nodes
              group:
                type: object
                description: Settings for the CarpGroups that the operator creates for the addresses of this pool.
                x-kubernetes-validations:
                - rule: self.fence != 'Required' || !has(self.advertisementInterval) || duration(self.advertisementInterval)
                    >= duration('50ms')
                  message: 'fence: Required needs an advertisementInterval of at least 50ms; lengthen it, or write Auto'
                - rule: '!has(self.advertisementInterval) || (duration(self.advertisementInterval) >= duration(''10ms'') &&
                    duration(self.advertisementInterval) <= duration(''60s''))'
                  message: advertisementInterval is outside 10ms to 60s
                properties:
                  interface:
                    type: object
                    description: The network interface that the group uses. By default, each node uses the interface whose
                      subnet contains the first address.
                    x-kubernetes-validations:
                    - rule: has(self.name) != has(self.pattern)
                      message: give exactly one of name and pattern
                    properties:
                      name:
                        type: string
                        maxLength: 15
                        description: The name of the interface that carries the group.
                        pattern: ^[^\s/]{1,15}$
                      pattern:
                        type: string
                        maxLength: 64
                        description: A regular expression for the name of the interface, such as ^en. Of several matches the
                          one whose subnet holds the first address is taken, else the first by name.
                        minLength: 1
                  nodeSelector:
                    type: object
                    description: Selects the members by their node labels. By default, every node on the group's network is
                      a member.
                    properties: *id001
                  preferredNodes:
                    type: array
                    maxItems: 8
                    description: Selects, by label, the members that should be master if one of them can serve. The other
                      members are the fallback. Of several selectors, an earlier one is preferred. Nodes in `priorities` come
                      first. An address returns to a preferred node only by `preemption` or `kubectl carp balance`.
                    x-kubernetes-list-type: atomic
                    items:
                      type: object
                      description: Selects nodes that are equally preferred.
                      x-kubernetes-validations:
                      - rule: has(self.matchLabels) || has(self.matchExpressions)
                        message: give matchLabels or matchExpressions; instead of a weight, the order of the list counts
                      properties: *id001
                  advertisementInterval:
                    type: string
                    maxLength: 16
                    description: 'Time between two adverts, 10ms to 60s in Strict mode. Compatible: whole seconds, 1s to 254s.
                      Default: 200ms, or 1s in Compatible mode.'
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                  macAddress:
                    type: string
                    maxLength: 9
                    description: 'Which MAC the addresses answer from. Virtual: 00:00:5e:00:01:VHID, so ARP caches stay right
                      in a failover. Interface: the interface''s own, for networks that refuse a second MAC. Auto: the virtual
                      one where it works. Default: Auto.'
                    enum:
                    - Auto
                    - Virtual
                    - Interface
                  preemption:
                    type: object
                    description: Whether a better member takes the addresses from a worse master. Off, a node that comes back
                      leaves them where they are. A member that is demoted (health check, maintenance) gives way in either
                      case.
                    properties:
                      enabled:
                        type: boolean
                        description: Take the addresses back from a worse master.
                        default: false
                      delay:
                        type: string
                        maxLength: 16
                        description: How long a member waits after its start before it preempts.
                        pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                        default: 0s
                    default: {}
                  peers:
                    type: object
                    description: How adverts reach the other members.
                    properties:
                      mode:
                        type: string
                        maxLength: 9
                        description: Multicast, or Unicast for networks that filter multicast. Multicast goes to 224.0.0.18
                          and ff02::12. Unicast goes to every other member, whose addresses the operator fills in.
                        enum:
                        - Multicast
                        - Unicast
                        default: Multicast
                    default: {}
                  healthChecks:
                    type: array
                    maxItems: 7
                    description: Checks that each member runs on itself. They are much like Kubernetes probes. A member is
                      demoted until its checks pass.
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
                          pattern: ^[a-zA-Z0-9]([-a-zA-Z0-9_.]*[a-zA-Z0-9])?$
                        period:
                          type: string
                          maxLength: 16
                          description: 'Time between two runs. Default: 1s, but 10s for link, and for exec without a role.'
                          pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                          x-kubernetes-validations:
                          - rule: duration(self) >= duration('10ms') && duration(self) <= duration('1h')
                            message: give a duration from 10ms to 1h
                        periodSeconds:
                          type: integer
                          format: int32
                          minimum: 1
                          maximum: 3600
                          description: Old spelling, which still works. Use period instead.
                        timeout:
                          type: string
                          maxLength: 16
                          description: 'Time that one run may take. A pause of the sidecar itself does not count. Default:
                            1s.'
                          pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                          x-kubernetes-validations:
                          - rule: duration(self) >= duration('10ms') && duration(self) <= duration('1h')
                            message: give a duration from 10ms to 1h
                        timeoutSeconds:
                          type: integer
                          format: int32
                          minimum: 1
                          maximum: 3600
                          description: Old spelling, which still works. Use timeout instead.
                        initialDelay:
                          type: string
                          maxLength: 16
                          description: 'Time before the first run. Default: 0s.'
                          pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                          x-kubernetes-validations:
                          - rule: duration(self) <= duration('1h')
                            message: give a duration of at most 1h
                        initialDelaySeconds:
                          type: integer
                          format: int32
                          minimum: 0
                          maximum: 3600
                          description: Old spelling, which still works. Use initialDelay instead.
                        successThreshold:
                          type: integer
                          format: int32
                          minimum: 1
                          maximum: 1000
                          description: Runs in a row that must pass. A check that fails again soon after it recovered has
                            to pass for longer, up to five minutes.
                          default: 1
                        failureThreshold:
                          type: integer
                          format: int32
                          minimum: 1
                          maximum: 1000
                          description: 'Runs in a row that must fail. Default: 3, or 1 for link.'
                        restartGrace:
                          type: string
                          maxLength: 16
                          description: 'How long a check that passes ignores refused connections, so that its server can restart.
                            Other failures count as usual. Default: 0s.'
                          pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                          x-kubernetes-validations:
                          - rule: duration(self) <= duration('1h')
                            message: give a duration of at most 1h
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
                              minLength: 1
                              default: 127.0.0.1
                            path:
                              type: string
                              maxLength: 1024
                              description: The path.
                              pattern: ^/[^\s]*$
                              default: /
                            scheme:
                              type: string
                              maxLength: 5
                              description: HTTP or HTTPS. Certificates are not verified.
                              enum:
                              - HTTP
                              - HTTPS
                              default: HTTP
                            serverName:
                              type: string
                              maxLength: 253
                              description: 'The name of the server in the TLS handshake (SNI). Default: that of the Host header.'
                              pattern: ^[A-Za-z0-9_-]{1,63}(\.[A-Za-z0-9_-]{1,63})*$
                            statuses:
                              type: array
                              maxItems: 32
                              description: 'The HTTP statuses that pass, such as [200, 401]. Default: 200 to 399.'
                              items:
                                type: integer
                                format: int32
                                minimum: 100
                                maximum: 599
                                description: One entry.
                              minItems: 1
                            httpHeaders:
                              type: array
                              maxItems: 16
                              description: Headers of the request.
                              items:
                                type: object
                                description: One entry.
                                required:
                                - name
                                - value
                                properties:
                                  name:
                                    type: string
                                    maxLength: 256
                                    description: Name.
                                    pattern: ^[^\r\n:]+$
                                  value:
                                    type: string
                                    maxLength: 1024
                                    description: Value.
                                    pattern: ^[^\r\n]*$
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
                              minLength: 1
                              default: 127.0.0.1
                        dns:
                          type: object
                          description: Passes when a DNS server answers a query.
                          properties:
                            name:
                              type: string
                              maxLength: 253
                              description: 'The name to look up. No search domain is added. Default: a query that the server
                                answers without any zone or upstream server.'
                              pattern: ^([A-Za-z0-9_-]{1,63}\.)*([A-Za-z0-9_-]{1,63})?$|^\.$
                            type:
                              type: string
                              maxLength: 5
                              description: 'The type of record to ask for. Default: A.'
                              enum:
                              - A
                              - AAAA
                              - CNAME
                              - MX
                              - NS
                              - PTR
                              - SOA
                              - SRV
                              - TXT
                            protocol:
                              type: string
                              maxLength: 3
                              description: 'UDP or TCP. Default: UDP.'
                              enum:
                              - UDP
                              - TCP
                            responseCodes:
                              type: array
                              maxItems: 6
                              description: 'The response codes that pass, such as ["NOERROR", "NXDOMAIN"]. Default: NOERROR.'
                              items:
                                type: string
                                maxLength: 8
                                description: One entry.
                                pattern: ^(NOERROR|FORMERR|SERVFAIL|NXDOMAIN|NOTIMP|REFUSED)$
                              minItems: 1
                            port:
                              type: integer
                              format: int32
                              minimum: 1
                              maximum: 65535
                              description: 'The port. Default: 53.'
                            host:
                              type: string
                              maxLength: 253
                              description: Where to connect. $(NODE_IP) stands for the address of the node in Kubernetes.
                              minLength: 1
                              default: 127.0.0.1
                        ping:
                          type: object
                          description: Passes when a host, such as the gateway, answers an ICMP echo request.
                          required:
                          - host
                          properties:
                            host:
                              type: string
                              maxLength: 253
                              description: The address to ping, such as "192.0.2.1".
                              minLength: 1
                            interface:
                              type: string
                              maxLength: 15
                              description: 'The interface that sends the request. Default: as the routes say.'
                              pattern: ^[^\s/]{1,15}$
                        link:
                          type: object
                          description: Passes while an interface exists and has a carrier. It reacts to changes at once, whatever
                            the period is.
                          required:
                          - interface
                          properties:
                            interface:
                              type: string
                              maxLength: 15
                              description: The name of an interface, such as "eth1".
                              pattern: ^[^\s/]{1,15}$
                        exec:
                          type: object
                          description: Passes when a program, run without a shell, exits with 0. It runs inside the sidecar's
                            container. Nodes leave such a check out, and the group is Degraded, unless the administrator has
                            set sidecar.allowExecChecks in the values of the chart.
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
                              minItems: 1
                        demotion:
                          type: integer
                          format: int32
                          minimum: 1
                          maximum: 254
                          description: How much a failing check demotes. Maintenance counts 200, a cordoned node 100.
                          default: 128
                        role:
                          type: string
                          maxLength: 7
                          description: 'The role that the check tests, such as that of a database''s primary. Only a member
                            in that role has the addresses, and it is no fault that the others are in another one. If several
                            members are Primary, the one that was promoted last wins. Default: none.'
                          enum:
                          - Primary
                          - Replica
                        atVirtualIp:
                          type: boolean
                          description: 'Whether a backup also runs the check at each virtual IP, as a client would. A failure
                            shows in the status, and moves no address. Default: true for a dns check of the node''s own port
                            53, except in a pool, with a sync group or with closed host ports.'
                        onFailure:
                          type: string
                          maxLength: 7
                          description: What happens when the check fails. With `Demote`, any healthy member takes over, and
                            if none is healthy, the best one keeps the addresses. With `Exclude`, the member leaves the election,
                            even if no node has the addresses then.
                          enum:
                          - Demote
                          - Exclude
                          default: Demote
                      x-kubernetes-validations:
                      - rule: '[has(self.httpGet), has(self.tcpSocket), has(self.dns), has(self.ping), has(self.link), has(self.exec)].exists_one(given,
                          given)'
                        message: give exactly one of httpGet, tcpSocket, dns, ping, link and exec
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-validations:
                    - rule: self.all(check, !(check.name in ['endpoint', 'kube-proxy']))
                      message: the operator adds the checks endpoint and kube-proxy; choose another name
                  network:
                    type: object
                    description: How replies reach clients, for a VLAN in which the nodes have no address or no default route.
                      Only replies from the addresses of the group take these ways, and only where they would take the node's
                      default route.
                    properties:
                      subnets:
                        type: array
                        maxItems: 8
                        description: The subnets of the addresses with their prefix length, such as ["198.51.100.0/24"]. Clients
                          there get replies directly.
                        items:
                          type: string
                          maxLength: 49
                          description: One entry.
                          x-kubernetes-validations:
                          - rule: isCIDR(self)
                            message: not a subnet; write it with its prefix length, as 198.51.100.0/24
                      routes:
                        type: array
                        maxItems: 16
                        description: Routes for replies to clients behind a router, such as ["default via 198.51.100.1"].
                          Each is NETWORK via ROUTER.
                        items:
                          type: string
                          maxLength: 100
                          description: One entry.
                          x-kubernetes-validations:
                          - rule: self.split(' via ').size() == 2 && (self.startsWith('default via ') || isCIDR(self.split('
                              via ')[0]) || isIP(self.split(' via ')[0])) && isIP(self.split(' via ')[1])
                            message: not a route; write default via 198.51.100.1, or 10.9.0.0/16 via 198.51.100.1
                  takeUsedAddresses:
                    type: boolean
                    description: 'Take a new address although another machine answers for it. Set this to take over from a
                      load balancer that still runs, or if the network answers ARP for every address. Default: False.'
                  detection:
                    type: string
                    maxLength: 8
                    description: 'How a backup finds out that a master whose advert is late is dead. Probe: it asks the master''s
                      host and sidecar. DeadTime: it waits until three are missing. Default: Probe, or DeadTime in Compatible
                      mode.'
                    enum:
                    - Probe
                    - DeadTime
                  fence:
                    type: string
                    maxLength: 8
                    description: 'How a master that hangs is cut off. Auto: by nftables, before the next master takes over,
                      if the kernel has it and the interval is at least 50ms. Otherwise, and with Lifetime, its addresses
                      expire within 3 s. Required: nodes without nftables do not become master.'
                    enum:
                    - Auto
                    - Lifetime
                    - Required
                    default: Auto
                  hostPorts:
                    type: string
                    maxLength: 6
                    description: Whether programs that listen on all addresses of the host, such as sshd, can be reached at
                      the virtual ones. With Closed, ping and Services still work. It needs nftables in the kernel of the
                      nodes.
                    enum:
                    - Open
                    - Closed
                    default: Closed
                  nodePorts:
                    type: string
                    maxLength: 6
                    description: 'Whether the NodePorts of Kubernetes can be reached at the virtual IPs, where they ignore
                      loadBalancerSourceRanges. Closing them needs nftables on the nodes. Default: Closed.'
                    enum:
                    - Open
                    - Closed
                  resetAfter:
                    type: string
                    maxLength: 16
                    description: 'How long a host may be away before the TCP connections that depend on it are reset. They
                      continue if it returns in that time. Never waits for 3s, and then resets only the clients that send.
                      To reset the others too, the members need TCP port 9112 between them. Default: 3s, or Never with a sync
                      group.'
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$|^Never$
                  onCordon:
                    type: string
                    maxLength: 8
                    description: What a master does when its node is cordoned or drained. With `HandOver`, it passes its addresses
                      to another member without an outage. With `Keep`, it keeps them.
                    enum:
                    - HandOver
                    - Keep
                    default: HandOver
          status:
            type: object
            description: The observed state of the pool.
            properties:
              observedGeneration:
                type: integer
                format: int64
                minimum: 0
                maximum: 9007199254740992
                description: The newest generation the operator has seen.
              total:
                type: integer
                format: int64
                minimum: 0
                maximum: 9007199254740992
                description: The number of addresses in the pool.
              assigned:
                type: integer
                format: int64
                minimum: 0
                maximum: 9007199254740992
                description: The number of addresses that are assigned to Services.
              summary:
                type: string
                maxLength: 40
                description: The assigned and the total addresses, as kubectl get shows them.
              outside:
                type: array
                maxItems: 32
                description: The Services that keep an address which was removed from the pool. At most 32 are listed.
                x-kubernetes-list-type: atomic
                items:
                  type: string
                  maxLength: 317
                  description: A Service, as namespace/name.
              outsideCount:
                type: integer
                format: int32
                minimum: 0
                maximum: 2147483647
                description: The number of Services that keep an address which was removed from the pool.
              prefix:
                type: object
                description: The IPv6 prefix of the nodes, which completes the addresses that are written without one.
                properties:
                  current:
                    type: string
                    maxLength: 64
                    description: The prefix that is used. Absent until the nodes have had one.
                  former:
                    type: array
                    maxItems: 8
                    description: The prefixes that were used before. Their addresses answer as long as a node has them, and
                      those of Services for at most four minutes beside the new ones.
                    x-kubernetes-list-type: atomic
                    items:
                      type: string
                      maxLength: 64
                      description: An IPv6 prefix, such as 2001:db8:1::/64.
                  known:
                    type: array
                    maxItems: 8
                    description: The prefixes that the nodes have, the newest first.
                    x-kubernetes-list-type: atomic
                    items:
                      type: string
                      maxLength: 64
                      description: An IPv6 prefix, such as 2001:db8:1::/64.
                  message:
                    type: string
                    maxLength: 1024
                    description: Why this prefix is used, or why there is none.
              usedAddresses:
                type: array
                maxItems: 256
                description: The addresses at which another machine has answered. The nodes probe for one again if a Service
                  had it, asks for it, or finds no other. It leaves the list when it is free.
                x-kubernetes-list-type: atomic
                items:
                  type: object
                  description: One address.
                  required:
                  - address
                  - mac
                  properties:
                    address:
                      type: string
                      maxLength: 64
                      description: The address.
                    mac:
                      type: string
                      maxLength: 32
                      description: The MAC address of that machine.
              conditions:
                type: array
                maxItems: 16
                description: The current conditions of the object.
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys:
                - type
                items:
                  type: object
                  description: A standard Kubernetes condition (metav1.Condition).
                  required:
                  - type
                  - status
                  - lastTransitionTime
                  - reason
                  - message
                  properties:
                    type:
                      type: string
                      maxLength: 316
                      description: The type of the condition.
                      pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$
                    status:
                      type: string
                      maxLength: 7
                      description: True, False or Unknown.
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                    observedGeneration:
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740992
                      description: The generation of the object that the condition describes.
                    lastTransitionTime:
                      type: string
                      format: date-time
                      description: When the status of the condition last changed.
                    reason:
                      type: string
                      maxLength: 1024
                      description: A machine-readable reason code.
                      minLength: 1
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                    message:
                      type: string
                      maxLength: 32768
                      description: A human-readable message.
            default:
              observedGeneration: 0
        x-kubernetes-validations:
        - rule: self.metadata.name.size() <= 50
          message: the name has more than 50 characters; choose a shorter one
