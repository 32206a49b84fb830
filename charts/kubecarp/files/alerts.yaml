# The alerts of the PrometheusRule. $NAMESPACE is the namespace of the release; each is switched and labelled in the values, under its name without "Kubecarp". $RUNBOOK is prometheus.prometheusRule.runbookUrl.
# The metrics of a sidecar vanish together with it, so the operator's metrics say which members there should be. Its own absence has an alert too.
# Members count the masters whose adverts they receive. One of them may be a host outside the cluster, which this Prometheus does not know.

- alert: KubecarpNoMaster
  # The second part fires if no sidecar reports the group. A new group has two minutes until the first scrape. The third part is the same for
  # the case that the operator is gone, too. Parked addresses are served without a master, and a group that only probes has no clients.
  expr: |
    (max by (group) (carp_masters_seen{namespace="$NAMESPACE"}) == 0
      or max by (group) (carp_operator_group_members{namespace="$NAMESPACE"}) > 0
        and max by (group) (carp_operator_group_members{namespace="$NAMESPACE"} offset 2m) > 0
        unless max by (group) (carp_masters_seen{namespace="$NAMESPACE"})
      or (max by (group) (last_over_time(carp_operator_group_members{namespace="$NAMESPACE"}[1h])) > 0
        unless on () carp_operator_leader{namespace="$NAMESPACE"})
        unless max by (group) (last_over_time(carp_masters_seen{namespace="$NAMESPACE"}[2m])))
    unless on (group) carp_operator_group_parked{namespace="$NAMESPACE"}
    unless on (group) carp_operator_group_probing{namespace="$NAMESPACE"}
  for: 15s
  annotations:
    summary: No node serves CarpGroup {{ $labels.group }}
    description: The addresses of the group do not answer. `kubectl describe carp {{ $labels.group }}` lists the members and what keeps each of them from becoming master.
    runbook_url: $RUNBOOK#no-master

- alert: KubecarpUnserved
  # Pods that start or are replaced have two minutes. The reason may change meanwhile. KubecarpNoMaster reports a group without a master.
  expr: max by (group, name) (carp_operator_unserved{namespace="$NAMESPACE", reason!="NoMaster"}) > 0
  for: 2m
  annotations:
    summary: "Clients of {{ with $labels.name }}Service {{ . }}{{ else }}CarpGroup {{ $labels.group }}{{ end }} get no answer"
    description: A node has the address, but no member can serve it. Start a ready pod, with the policy Local on a member of the group, or repair the master. `kubectl carp status {{ $labels.group }}` names the cause and the remedy.
    runbook_url: $RUNBOOK#no-member-can-serve

- alert: KubecarpHealthCheckFailing
  # "endpoint" fails on each node without a pod of a Service with the policy Local. KubecarpUnserved reports it if it fails on all members.
  # The check of a role fails on each standby.
  # All groups on a node ask the same kube-proxy, so that check has one alert for the node.
  expr: |
    min by (group, node, check) (carp_health_check_passing{namespace="$NAMESPACE", check!~"endpoint|kube-proxy"}
        unless carp_health_check_standby{namespace="$NAMESPACE"} == 1) == 0
      or min by (node, check) (carp_health_check_passing{namespace="$NAMESPACE", check="kube-proxy"}) == 0
  for: 5m
  annotations:
    summary: Health check {{ $labels.check }}{{ with $labels.group }} of CarpGroup {{ . }}{{ end }} fails on node {{ $labels.node }}
    description: Clients do not notice this while another member is healthy, but the next failover may find no node that can serve. {{ with $labels.group }}`kubectl carp describe {{ . }}` shows the result of the check.{{ else }}Look at the pod of kube-proxy on that node.{{ end }}
    runbook_url: $RUNBOOK#a-health-check-fails

- alert: KubecarpNoAnswerAtVirtualIp
  expr: min by (group, check, address) (carp_virtual_ip_check_passing{namespace="$NAMESPACE"}) == 0
  for: 1m
  annotations:
    summary: Clients may get no answer at {{ $labels.address }} of CarpGroup {{ $labels.group }}
    description: The master looks healthy, but the health check {{ $labels.check }} of a backup fails at that address. `kubectl carp status` names the usual causes.
    runbook_url: $RUNBOOK#the-server-does-not-answer-at-the-virtual-ip

- alert: KubecarpClientListMissing
  # The second line leaves out a group whose master is outside the cluster, such as a firewall, which keeps no list.
  expr: |
    max by (group) (carp_client_list_failing{namespace="$NAMESPACE"}) == 1
      and on (group) carp_state{namespace="$NAMESPACE", state="MASTER"} == 1
      unless on (group) carp_client_list_state{namespace="$NAMESPACE", state="Shared"} == 1
  for: 5m
  annotations:
    summary: No backup of CarpGroup {{ $labels.group }} has the client list
    description: Clients that wait for data would hang after a failover. Usually a firewall blocks TCP port 9112 between the nodes. `kubectl carp status {{ $labels.group }}` names the cause.
    runbook_url: $RUNBOOK#clients-hang-after-a-failover

- alert: KubecarpMultipleMasters
  expr: |
    max by (group) (carp_masters_seen{namespace="$NAMESPACE"}) > 1
      or sum by (group) (carp_state{namespace="$NAMESPACE", state="MASTER"}) > 1
  for: 1m
  annotations:
    summary: CarpGroup {{ $labels.group }} has {{ $value }} masters
    description: The masters do not receive each other's adverts. The network between them is split, or it drops multicast (224.0.0.18, ff02::12) or IP protocol 112.
    runbook_url: $RUNBOOK#several-masters

- alert: KubecarpAddressConflict
  # A conflict is counted when a node takes an address, often before Prometheus has scraped its sidecar once: hence the third part. It looks back
  # for a day, so that an old conflict is not new after Prometheus was down.
  expr: |
    carp_address_held{namespace="$NAMESPACE"} == 0 and on (pod, group) carp_state{namespace="$NAMESPACE", state="MASTER"} == 1
      or increase(carp_address_conflicts_total{namespace="$NAMESPACE"}[10m]) > 0
      or (carp_address_conflicts_total{namespace="$NAMESPACE"} > 0 unless last_over_time(carp_address_conflicts_total{namespace="$NAMESPACE"}[1d] offset 10m))
  for: 15s
  annotations:
    summary: "{{ with $labels.address }}Node {{ $labels.node }} is master of CarpGroup {{ $labels.group }} without {{ . }}{{ else }}Another host answers for an address of CarpGroup {{ $labels.group }}, reported by node {{ $labels.node }}{{ end }}"
    description: "{{ if $labels.address }}Another program on the node keeps removing the address from the interface, or the kernel refuses to add it. The log of the sidecar says which.{{ else }}That host is not a member of the group. `kubectl describe carp {{ $labels.group }}` shows its MAC address. Find the host and remove the address from it.{{ end }}"
    runbook_url: $RUNBOOK#two-hosts-answer

- alert: KubecarpFlapping
  expr: max by (group) (sum by (group, pod) (increase(carp_transitions_total{namespace="$NAMESPACE"}[10m]))) > 6
  annotations:
    summary: CarpGroup {{ $labels.group }} keeps changing its master
    description: A member changed its state {{ $value | printf "%.0f" }} times in 10 minutes. `carp_transitions_total` counts the reasons. The usual ones are lost packets and a health check that fails now and then.
    runbook_url: $RUNBOOK#it-keeps-moving

- alert: KubecarpMemberDown
  # The third part is for a pod that does not exist any more: then Prometheus does not try to scrape it, and there is no "up".
  expr: |
    up{namespace="$NAMESPACE", container="sidecar"} == 0
      or carp_interface_up{namespace="$NAMESPACE"} == 0
      or max by (group) (carp_operator_group_members{namespace="$NAMESPACE"}) > count by (group) (carp_masters_seen{namespace="$NAMESPACE"})
        unless on () up{namespace="$NAMESPACE", container="sidecar"} == 0
  for: 2m
  annotations:
    summary: "{{ with $labels.node }}Node {{ . }}{{ else }}A node{{ end }} cannot take over{{ with $labels.group }} CarpGroup {{ . }}{{ end }}"
    description: Its sidecar does not run or does not answer, or the interface of the group is missing or has no carrier. The other members serve the addresses.
    runbook_url: $RUNBOOK#a-node-cannot-take-over

- alert: KubecarpAuthenticationFailed
  expr: sum by (group, node) (rate(carp_packets_rejected_total{namespace="$NAMESPACE", reason="bad-digest"}[5m])) > 0
  for: 2m
  annotations:
    summary: Node {{ $labels.node }} rejects adverts for CarpGroup {{ $labels.group }}
    description: They are signed with another key. Either a member has an old key, or another cluster uses the same VHID on this network, or an attacker forges adverts.
    runbook_url: $RUNBOOK#authentication-failed

- alert: KubecarpLoopLag
  expr: |
    increase(carp_transitions_total{namespace="$NAMESPACE", reason="stalled"}[10m]) > 0
      or histogram_quantile(0.99, rate(carp_loop_lateness_seconds_bucket{namespace="$NAMESPACE"}[10m])) > 0.25
  annotations:
    summary: The sidecar of node {{ $labels.node }} does not get enough processor time
    description: It sends its adverts late, and a master that is too late steps down. Raise the Helm value sidecar.resources.requests.cpu, remove a CPU limit from the sidecar, or set a longer advertisementInterval.
    runbook_url: $RUNBOOK#the-sidecar-lacks-processor-time

- alert: KubecarpServiceWaiting
  # After the restore of a backup, a Service waits for up to two minutes on purpose.
  expr: max by (reason) (carp_operator_services_waiting{namespace="$NAMESPACE"}) > 0
  for: 5m
  annotations:
    summary: Services wait for a usable address ({{ $labels.reason }})
    description: They have no address, or theirs has a conflict. `kubectl carp status` names the Services and the remedy.
    runbook_url: $RUNBOOK#a-service-has-no-address

- alert: KubecarpWriteRefused
  # Nobody waits for an Event. KubecarpAgentFailing reports the writes of the agents, and KubecarpOperatorDown the Lease.
  expr: max by (kind) (carp_operator_refused_writes{namespace="$NAMESPACE", kind!="Event"}) > 0
  for: 5m
  annotations:
    summary: The API server refuses to write a {{ $labels.kind }}
    description: A policy, a quota, a webhook or a limit of size refuses the operator. `kubectl carp status` names the object and the reason.
    runbook_url: $RUNBOOK#the-api-server-refuses-a-write

- alert: KubecarpPoolNearlyFull
  # The last line leaves out pools of a few addresses, which are often full on purpose.
  expr: |
    carp_operator_pool_addresses{namespace="$NAMESPACE", state="assigned"}
      / ignoring (state) carp_operator_pool_addresses{namespace="$NAMESPACE", state="total"} > 0.9
      and ignoring (state) carp_operator_pool_addresses{namespace="$NAMESPACE", state="total"} >= 10
  for: 15m
  annotations:
    summary: CarpPool {{ $labels.pool }} has few free addresses left
    description: When it is full, new Services of type LoadBalancer get no address. Add addresses to the pool.
    runbook_url: $RUNBOOK#a-pool-is-nearly-full

- alert: KubecarpEgressFailing
  # The reason is left out, so that a change of it does not restart the wait. A Service without pods has no fault.
  expr: max by (name) (carp_operator_egress{namespace="$NAMESPACE", reason!~"Translated|NoPods"}) == 1
  for: 2m
  annotations:
    summary: Egress of the Service {{ $labels.name }} does not work
    description: Some of its pods cannot connect from its address, so their connections are usually refused. `kubectl carp doctor` names the node and the reason.
    runbook_url: $RUNBOOK#egress-does-not-work

- alert: KubecarpEgressPortsNearlyFull
  # A closed TCP connection can hold its port for two minutes, so one burst is over before the alert fires.
  expr: max by (node, address) (carp_agent_egress_port_usage_ratio{namespace="$NAMESPACE"}) >= 0.7
  for: 5m
  annotations:
    summary: Node {{ $labels.node }} has few free egress ports left at {{ $labels.address }}
    description: One destination takes most of them, and the node has got no further block. Without a free port, new connections to it wait. Let the pods reuse their connections, or divide them among several addresses. `kubectl carp describe {{ $labels.address }}` shows the ports of each node.
    runbook_url: $RUNBOOK#egress-runs-out-of-ports

- alert: KubecarpAgentFailing
  # An agent tries again within five minutes, so a lasting failure is in every window. KubecarpMemberDown reports a dead node.
  # A refusal such as 403 always counts, because it may concern only one kind of object. An error that a retry can cure counts only while
  # no request with that verb succeeds. With 429, a working server only asks the agent to wait.
  expr: |
    count by (node) (
      up{namespace="$NAMESPACE", container="agent"} == 0
        or carp_agent_sidecar_up{namespace="$NAMESPACE"} == 0
        or carp_agent_view_outdated{namespace="$NAMESPACE"} == 1
        or carp_agent_proxy_outdated{namespace="$NAMESPACE"} == 1
        or rate(carp_agent_api_requests_total{namespace="$NAMESPACE", code=~"4..", code!~"401|408|409|410|429"}[7m]) > 0
        or (rate(carp_agent_api_requests_total{namespace="$NAMESPACE", code!~"2..|429"}[7m]) > 0
          unless on (node, verb) rate(carp_agent_api_requests_total{namespace="$NAMESPACE", code=~"2.."}[7m]) > 0)
        or rate(carp_agent_configurations_total{namespace="$NAMESPACE", result!="ok"}[7m]) > 0
    ) unless on (node) up{namespace="$NAMESPACE", container="sidecar"} == 0
  for: 15m
  annotations:
    summary: Changes do not reach node {{ $labels.node }}, or its reports do not arrive
    description: Its agent does not run, or the API server or the sidecar refuses it or does not answer, or its view of the Services is old, or that of kube-proxy. Failover does not need the agent. `kubectl carp status` or the log of the container `agent` names the cause.
    runbook_url: $RUNBOOK#an-agent-fails

- alert: KubecarpOperatorDown
  expr: absent(carp_operator_leader{namespace="$NAMESPACE"} == 1)
  for: 5m
  annotations:
    summary: The kubecarp operator is down
    description: Failover does not need it. Until it runs again, changes to CarpGroups and Services have no effect, and their status is not updated.
    runbook_url: $RUNBOOK#the-operator-is-down
