# What 211f64c offered and stored. Written by record.py.
definitions:
  v1alpha1 CarpGroup: apiVersion:string kind:string metadata:object spec:object status:object
  v1alpha1 CarpGroup columns: Addresses Age Interval Master Members Mode Next Ready Reason Since Transitions VHID
  v1alpha1 CarpGroup names: carp carpgroup carpgroups kubecarp
  v1alpha1 CarpGroup.spec: addresses[]:string advertisementInterval:string authentication:object fence=Auto fence=Lifetime
    fence=Required healthChecks[]:object interface:object nodeSelector:object onCordon=HandOver onCordon=Keep peers:object
    preemption:object priorities[]:object suspicion:boolean vhid:integer virtualMAC:boolean
  v1alpha1 CarpGroup.spec.authentication: dialect=Common dialect=OpenBSD mode=Compatible mode=Strict secretRef:object
  v1alpha1 CarpGroup.spec.authentication.secretRef: name:string
  v1alpha1 CarpGroup.spec.healthChecks[]: demotion:integer exec:object failureThreshold:integer httpGet:object initialDelaySeconds:integer
    name:string onFailure=Demote onFailure=Exclude periodSeconds:integer successThreshold:integer tcpSocket:object timeoutSeconds:integer
  v1alpha1 CarpGroup.spec.healthChecks[].exec: command[]:string
  v1alpha1 CarpGroup.spec.healthChecks[].httpGet: host:string httpHeaders[]:object path:string port:integer scheme=HTTP scheme=HTTPS
  v1alpha1 CarpGroup.spec.healthChecks[].httpGet.httpHeaders[]: name:string value:string
  v1alpha1 CarpGroup.spec.healthChecks[].tcpSocket: host:string port:integer
  v1alpha1 CarpGroup.spec.interface: name:string pattern:string
  v1alpha1 CarpGroup.spec.nodeSelector: matchExpressions[]:object matchLabels:object
  v1alpha1 CarpGroup.spec.nodeSelector.matchExpressions[]: key:string operator=DoesNotExist operator=Exists operator=In operator=NotIn
    values[]:string
  v1alpha1 CarpGroup.spec.peers: mode=Multicast mode=Unicast
  v1alpha1 CarpGroup.spec.preemption: delay:string enabled:boolean
  v1alpha1 CarpGroup.spec.priorities[]: node:string priority:integer
  v1alpha1 CarpGroup.status: addresses[]:string conditions[]:object interval:string master:object memberCount:integer members[]:object
    next:string observedGeneration:integer readyCount:integer summary:object transitions:integer vhid:integer
  v1alpha1 CarpGroup.status.conditions[]: lastTransitionTime:string message:string observedGeneration:integer reason:string
    status=False status=True status=Unknown type=Accepted type=Degraded type=Programmed type=Ready type=SplitBrain
  v1alpha1 CarpGroup.status.master: interface:string node:string since:string
  v1alpha1 CarpGroup.status.members[]: advskew:integer demotion:integer interface:string message:string node:string priority:integer
    ready:boolean reason:string since:string state:string
  v1alpha1 CarpGroup.status.summary: addresses:string members:string
  v1alpha1 CarpNode: apiVersion:string kind:string metadata:object spec:object status:object
  v1alpha1 CarpNode columns: Age Generation Problem Running Sidecar Version
  v1alpha1 CarpNode names: carpnode carpnodes kubecarp
  v1alpha1 CarpNode.spec: groups[]:object rollCall:integer
  v1alpha1 CarpNode.spec.groups[]: addresses[]:string advertisementInterval:string advskew:integer authentication:object demotion:integer
    fence:string handover:object healthChecks[]:object interface:string interfacePattern:string name:string peers:object preemption:object
    suspicion:boolean version:string vhid:integer virtualMAC:boolean
  v1alpha1 CarpNode.spec.groups[].authentication: accept[]:string dialect:string mode:string secretName:string sign:string
  v1alpha1 CarpNode.spec.groups[].handover: id:string requestedAt:string to:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[]: demotion:any exec:object failureThreshold:integer httpGet:object initialDelay:string
    name:string period:string successThreshold:integer tcpSocket:object timeout:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].exec: command[]:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].httpGet: headers[]:object host:string path:string port:integer scheme:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].httpGet.headers[]: name:string value:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].tcpSocket: host:string port:integer
  v1alpha1 CarpNode.spec.groups[].peers: addresses[]:string mode:string
  v1alpha1 CarpNode.spec.groups[].preemption: delay:string enabled:boolean
  v1alpha1 CarpNode.status: agent:object groups[]:object interfaces[]:object observedGeneration:integer problems[]:string
    sidecar:object
  v1alpha1 CarpNode.status.agent: version:string
  v1alpha1 CarpNode.status.groups[]: addressConflict:object addresses[]:object advskew:integer authenticationFailed:boolean
    demotion:object fence:object handover:object healthChecks[]:object interface:string interfaceState=Down interfaceState=Missing
    interfaceState=Up master:object mastersSeen:integer name:string reason:string since:string source:string splitBrains:integer
    state=Backup state=Handover state=Init state=Master transitions:integer version:string vhid:integer warnings[]:string
  v1alpha1 CarpNode.status.groups[].addressConflict: at:string mac:string
  v1alpha1 CarpNode.status.groups[].addresses[]: address:string held:boolean
  v1alpha1 CarpNode.status.groups[].demotion: excluded:boolean reasons[]:object total:integer
  v1alpha1 CarpNode.status.groups[].demotion.reasons[]: amount:integer name:string
  v1alpha1 CarpNode.status.groups[].fence: active=Gate active=Lifetime reason:string
  v1alpha1 CarpNode.status.groups[].handover: id:string message:string result:string
  v1alpha1 CarpNode.status.groups[].healthChecks[]: message:string name:string passing:boolean
  v1alpha1 CarpNode.status.groups[].master: local:boolean source:string
  v1alpha1 CarpNode.status.interfaces[]: addresses[]:string name:string state:string
  v1alpha1 CarpNode.status.sidecar: running:boolean started:string version:string
helm_values:
  values: admissionPolicy:object apiServer:object commonLabels:object crds:object extraObjects[]:object fullnameOverride:string
    global:object image:object imagePullSecrets[]:object nameOverride:string networkPolicy:object node:object operator:object
    prometheus:object rbac:object serviceAccounts:object
  values.admissionPolicy: enabled:boolean
  values.apiServer: host:string port:integer
  values.crds: install:boolean keep:boolean
  values.image: digest:string pullPolicy=Always pullPolicy=IfNotPresent pullPolicy=Never repository:string tag:string
  values.networkPolicy: apiServerPorts[]:integer enabled:boolean metricsFrom[]:object
  values.node: 'affinity:object agent:object hostPath:string metricsHost= metricsHost=0.0.0.0 metricsHost=127.0.0.1 metricsHost=::
    nodeSelector:object podAnnotations:object podLabels:object priorityClassName:string seLinuxOptions:object sidecar:object
    terminationGracePeriodSeconds:integer tolerations[]:object updateStrategy:object'
  values.node.agent: logLevel=debug logLevel=error logLevel=info logLevel=warning metricsPort:integer resources:object
  values.node.agent.resources: claims[]:object limits:object requests:object
  values.node.sidecar: metricsPort:integer probePort:integer resources:object seccompProfile:object
  values.node.sidecar.resources: claims[]:object limits:object requests:object
  values.node.sidecar.seccompProfile: localhostProfile:string type=Localhost type=RuntimeDefault
  values.node.updateStrategy: rollingUpdate:null rollingUpdate:object type=OnDelete type=RollingUpdate
  values.operator: affinity:object hostNetwork:boolean leaderElection:boolean logFormat=json logFormat=text logLevel=debug
    logLevel=error logLevel=info logLevel=warning metricsPort:integer nodeSelector:object podAnnotations:object podLabels:object
    priorityClassName:string replicas:integer resources:object tolerations[]:object vhidRange:string
  values.operator.resources: claims[]:object limits:object requests:object
  values.prometheus: podMonitor:object prometheusRule:object serviceMonitor:object
  values.prometheus.podMonitor: enabled:boolean interval:string labels:object
  values.prometheus.prometheusRule: alerts:object enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts: addressConflict:object authenticationFailed:object flapping:object loopLag:object
    memberDown:object multipleMasters:object noMaster:object operatorDown:object
  values.prometheus.prometheusRule.alerts.addressConflict: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.authenticationFailed: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.flapping: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.loopLag: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.memberDown: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.multipleMasters: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.noMaster: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.operatorDown: enabled:boolean labels:object
  values.prometheus.serviceMonitor: enabled:boolean interval:string labels:object
  values.rbac: aggregate:boolean create:boolean
  values.serviceAccounts: create:boolean node:string operator:string
configuration:
  group: addresses advertisement_interval advskew authentication demotion fence fence=Auto fence=Lifetime fence=Required health_checks
    hook interface interface_pattern name peers preemption priority suspicion vhid virtual_mac
  group.authentication: accept_key_files accept_keys dialect dialect=Common dialect=OpenBSD key key_file mode mode=Compatible
    mode=Strict
  group.health_checks: demotion demotion=Exclude exec failure_threshold http_get initial_delay name period success_threshold
    tcp_socket timeout
  group.health_checks.exec: command
  group.health_checks.http_get: headers host path port scheme scheme=HTTP scheme=HTTPS
  group.health_checks.http_get.headers: name value
  group.health_checks.tcp_socket: host port
  group.peers: addresses mode mode=Multicast mode=Unicast
  group.preemption: delay enabled
  top: control_socket generation group log_format log_format=auto log_format=json log_format=text log_level log_level=debug
    log_level=error log_level=info log_level=warning metrics_address node probe_port state_dir
commands:
  carp-agent: --help --version -h
  carp-agent run: --ca-file= --config= --control-socket= --gone-after= --help --log-level= --log-level=debug --log-level=error
    --log-level=info --log-level=warning --metrics-address= --namespace= --node= --server= --sidecar-metrics-address= --sidecar-probe-port=
    --token-file= -c= -h -s=
  carp-operator: --help --version -h
  carp-operator crds: --directory= --help
  carp-operator run: --help --kubeconfig= --leader-election --log-format= --log-format=auto --log-format=json --log-format=text
    --log-level= --log-level=debug --log-level=error --log-level=info --log-level=warning --metrics-address= --namespace=
    --no-leader-election --vhid-range=
  carp-sidecar: --help --version -h
  carp-sidecar check: --help --output= -h -o= -o=json -o=table file=
  carp-sidecar completion: --help -h shell= shell=bash shell=zsh
  carp-sidecar demote: --exclude --help --output= --socket= -h -o= -o=json -o=table -s= amount= group=
  carp-sidecar handover: --help --no-wait --output= --socket= --to= -h -o= -o=json -o=table -s= group=
  carp-sidecar key: --help -h
  carp-sidecar reload: --help --output= --socket= -h -o= -o=json -o=table -s=
  carp-sidecar resign: --help --output= --socket= -h -o= -o=json -o=table -s= group=
  carp-sidecar run: --agent-group= --config= --help -c= -h
  carp-sidecar status: --help --output= --socket= -h -o= -o=json -o=name -o=table -o=wide -s= group=
  carp-sidecar undemote: --help --output= --socket= -h -o= -o=json -o=table -s= group=
  carp-sidecar watch: --help --output= --socket= -h -o= -o=json -o=table -o=wide -s=
  kubectl carp: --context= --help --kubeconfig= --namespace= --operator-namespace= --version -h -n=
  kubectl carp completion: --help shell= shell=bash shell=fish shell=zsh
  kubectl carp describe: --context= --help --kubeconfig= --namespace= --operator-namespace= --output= -n= -o= -o=json -o=table
    -o=yaml group=
  kubectl carp drain: --context= --help --kubeconfig= --namespace= --operator-namespace= --output= --simulate -n= -o= -o=json
    -o=table -o=yaml node=
  kubectl carp handover: --context= --help --kubeconfig= --namespace= --no-wait --operator-namespace= --timeout= --to= -n=
    group=
  kubectl carp maintenance: --context= --help --kubeconfig= --namespace= --no-wait --operator-namespace= --timeout= -n= node=
    switch= switch=off switch=on
  kubectl carp render: --filename= --for= --format= --format=json --format=toml --help --image= --key-file= --metrics-address=
    --node-file= --node= --output= --probe-port= --state-dir= --static-pod -f= -o=
  kubectl carp rotate-key: --context= --help --kubeconfig= --namespace= --no-wait --operator-namespace= --timeout= -n= group=
  kubectl carp status: --check --context= --help --kubeconfig= --namespace= --operator-namespace= --output= --watch -n= -o=
    -o=json -o=table -o=wide -o=yaml -w groups=
pages:
  carp_address_conflicts: (counter) group
  carp_address_held: (gauge) address group
  carp_advertisements_received: (counter) group
  carp_advertisements_sent: (counter) group
  carp_agent_api_last_answer_seconds: (gauge)
  carp_agent_api_requests: (counter) code verb
  carp_agent_build_info: (gauge) version
  carp_agent_configurations: (counter) result
  carp_agent_reports: (counter) result
  carp_agent_sidecar_up: (gauge)
  carp_build_info: (gauge) python version
  carp_config_generation: (gauge)
  carp_config_problems: (gauge)
  carp_demotion: (gauge) group
  carp_excluded: (gauge) group
  carp_gated: (gauge) group
  carp_health_check_passing: (gauge) check group
  carp_interface_up: (gauge) group interface
  carp_last_advert_age_seconds: (gauge) group
  carp_loop_lateness_seconds: (histogram) le
  carp_masters_seen: (gauge) group
  carp_memory_blocks: (gauge)
  carp_operator_api_writes: (counter) kind result
  carp_operator_groups: (gauge) condition status
  carp_operator_last_reconcile_timestamp_seconds: (gauge)
  carp_operator_leader: (gauge)
  carp_operator_objects: (gauge) kind
  carp_operator_reconcile: (counter) result
  carp_operator_reconcile_duration_seconds: (histogram) le
  carp_packets_rejected: (counter) group reason
  carp_split_brains: (counter) group
  carp_state: (gauge) group state
  carp_takeover_seconds: (histogram) group le
  carp_takeover_step_seconds: (histogram) le step
  carp_transitions: (counter) group reason
  routes of the agent: /healthz /metrics /readyz
  routes of the operator: /healthz /metrics /readyz
  routes of the sidecar: /healthz /metrics /readyz
cluster_names:
  alerts: KubecarpAddressConflict KubecarpAuthenticationFailed KubecarpFlapping KubecarpLoopLag KubecarpMemberDown KubecarpMultipleMasters
    KubecarpNoMaster KubecarpOperatorDown
  annotations, labels and types: kubecarp.io/handover kubecarp.io/key-ring kubecarp.io/maintenance kubecarp.io/rotate-key
kubectl_json:
  describe: addresses events findings healthy interval master memberCount members mode name next readyCount transitions vhid
  describe.events[]: note reason time type
  describe.master: interface node since
  describe.members[]: advskew demotion interface message node priority ready reason since state
  drain: moves node safe stays
  drain.moves[]: address from group note to
  drain.stays[]: group master note
  status: groups headline healthy nodes operator
  status.groups[]: addresses findings healthy interval master memberCount members mode name next readyCount transitions vhid
  status.groups[].findings[]: level sentence word
  status.groups[].master: interface node since
  status.groups[].members[]: advskew demotion interface message node priority ready reason since state
  status.nodes[]: cordoned findings maintenance name ready
  status.nodes[].findings[]: level sentence word
  status.operator: findings
  status.operator.findings[]: level sentence word
library: {}
all_names:
  carp_protocol.auth: CompatibleDigest PASSWORD_LENGTH STRICT_KEY_LENGTH StrictDigest
  carp_protocol.compatible: CompatibleCodec
  carp_protocol.config: Authentication DEFAULT_CONTROL_SOCKET DEFAULT_INTERVAL_S DEFAULT_STATE_DIR Dialect Exec Fence GroupConfig
    HealthCheck HttpGet Mode PeerMode Peers Preemption SHORTEST_GATED_S SidecarConfig TcpSocket
  carp_protocol.config_probes: read_health_checks
  carp_protocol.config_reader: LoadKey read_document read_key
  carp_protocol.config_writer: WriteKeys camel group_to_document key_texts snake to_document
  carp_protocol.counter: Budgets Counter Identity TokenBucket
  carp_protocol.demotion: Demotions
  carp_protocol.effects: AddressConflict Announce Effect IdentityChanged MasterDead PacketRejected ProbeAddress ProbeMaster
    Reason ReleaseAddresses SplitBrain State StateChanged TakeAddresses
  carp_protocol.election: Standing TRANSITIONS Takeover as_backup as_master gives_way may next_state own_standing
  carp_protocol.engine: Engine
  carp_protocol.errors: BadPacket CarpError ConfigError Problem
  carp_protocol.fields: Fields Problems format_duration_s parse_duration_s
  carp_protocol.heard: Heard Kind MasterSeen Origin Trust
  carp_protocol.packet: BOW_OUT HEADER_LENGTH Header PROTOCOL checksum decode_untrusted looks_like_vrrp_untrusted signed_part
    with_digest
  carp_protocol.patterns: pattern_problem
  carp_protocol.spelling: camel snake
  carp_protocol.strict: Extension Peer StrictCodec
  carp_protocol.suspicion: Evidence Suspicion
  carp_protocol.timing: FOLLOW_UP_S HANDOVER_LIMIT_S RACE_S SOLICIT_COUNT SOLICIT_SPACING_S Timing VERIFY_WAIT_S timing_of
    widest_rank_delay_s
sidecar_json:
  check: groups problems
  check.problems[]: message place
  event config: event generation problems time
  event demotion: event excluded group interface time total vhid
  event transition: event from group interface master reason time to vhid
  hook: KUBECARP_FROM KUBECARP_GROUP KUBECARP_INTERFACE KUBECARP_MASTER KUBECARP_REASON KUBECARP_TIME KUBECARP_TO KUBECARP_VHID
  status: config gate groups interfaces loop_lateness_s memory_blocks node pid started version
  status.config: generation loaded path problems
  status.gate: problem rebuilt table
  status.groups[]: address_conflicts addresses adverts advskew demotion fence health_checks interface interface_state interval_s
    master masters_seen mode name peers preemption priority reason since since_s source split_brains state takeover_s transitions
    transitions_by_reason vhid virtual_mac warnings
  status.groups[].addresses[]: address held
  status.groups[].adverts: received rejected sent
  status.groups[].demotion: excluded reasons total
  status.groups[].demotion.reasons[]: amount name
  status.groups[].fence: active reason wanted
  status.groups[].health_checks[]: consecutive message name passing
  status.groups[].master: advert_age_s advskew demotion id local source
  status.groups[].peers[]: advskew demotion generation id seen_s_ago source
  status.interfaces[]: addresses name state
stored:
  state.json: '{"sender_id": 9223372036854775813, "epoch": 41, "demotions": {"web": 128, "mail": null}, "members": []}'
  rendered:
    node: a
    state_dir: /var/lib/kubecarp-static
    metrics_address: 127.0.0.1:9123
    probe_port: 9113
    group:
    - name: web
      vhid: 7
      addresses: [10.77.0.100/24]
      advskew: 0
      advertisement_interval: 500ms
      virtual_mac: false
      preemption: {enabled: true, delay: 0s}
      health_checks:
      - name: web
        period: 4s
        timeout: 3s
        initial_delay: 2s
        tcp_socket: {port: 80}
      suspicion: false
      authentication: {mode: Strict, key_file: /etc/kubecarp/key}
  from the agent:
    generation: 2
    group:
    - addresses: [10.77.0.100/24]
      advertisement_interval: 500ms
      advskew: 0
      authentication: {key: '0000000000000000000000000000000000000000000000000000000000000001', mode: Strict}
      health_checks:
      - initial_delay: 2s
        name: web
        period: 4s
        tcp_socket: {port: 80}
        timeout: 3s
      name: web
      preemption: {delay: 0s, enabled: true}
      suspicion: false
      vhid: 7
      virtual_mac: false
    log_format: json
    metrics_address: 127.0.0.1:9120
    node: a
    probe_port: 9112
  examples:
    examples/docker/sidecar.toml:
      group:
      - name: web
        vhid: 10
        addresses: [192.0.2.10/24]
        priority: 200
        authentication: {mode: Strict, key_file: /etc/kubecarp/key}
        health_checks:
        - name: web
          http_get: {port: 80, path: /}
          period: 1s
          timeout: 500ms
          failure_threshold: 3
          success_threshold: 2
    examples/routers/router-002.toml:
      node: router-002
      group:
      - name: intranet
        vhid: 1
        interface: vmx0
        addresses: [172.27.27.13/27]
        advskew: 0
        advertisement_interval: 1s
        authentication: {mode: Strict, key_file: /etc/kubecarp/key}
        preemption: {enabled: true}
      - name: internet
        vhid: 2
        interface: vmx1
        addresses: [51.68.252.230/32]
        advskew: 100
        advertisement_interval: 1s
        authentication: {mode: Strict, key_file: /etc/kubecarp/key}
        preemption: {enabled: true}
    examples/routers/router-003.toml:
      node: router-003
      group:
      - name: intranet
        vhid: 1
        interface: vmx0
        addresses: [172.27.27.13/27]
        advskew: 100
        advertisement_interval: 1s
        authentication: {mode: Strict, key_file: /etc/kubecarp/key}
        preemption: {enabled: true}
      - name: internet
        vhid: 2
        interface: vmx1
        addresses: [51.68.252.230/32]
        advskew: 0
        advertisement_interval: 1s
        authentication: {mode: Strict, key_file: /etc/kubecarp/key}
        preemption: {enabled: true}
  objects:
    GROUP:
    - apiVersion: kubecarp.io/v1alpha1
      kind: CarpGroup
      metadata: {uid: uid-2, generation: 1, creationTimestamp: '2026-09-21T14:13:20Z', name: web, resourceVersion: '12'}
      spec:
        addresses: [10.77.0.100/24]
        vhid: 7
        advertisementInterval: 500ms
        preemption: {enabled: true, delay: 0s}
        authentication: {mode: Strict}
        virtualMAC: false
        peers: {mode: Multicast}
        healthChecks:
        - name: web
          tcpSocket: {port: 80, host: 127.0.0.1}
          periodSeconds: 4
          timeoutSeconds: 3
          initialDelaySeconds: 2
          successThreshold: 1
          failureThreshold: 3
          onFailure: Demote
          demotion: 128
        suspicion: false
        fence: Auto
        onCordon: HandOver
      status:
        observedGeneration: 1
        vhid: 7
        interval: 500ms
        addresses: [10.77.0.100/24]
        master: {node: a, since: '2026-09-21T14:13:20Z', interface: eth0}
        transitions: 1
        memberCount: 1
        readyCount: 1
        summary: {addresses: 10.77.0.100/24, members: 1/1}
        members:
        - {node: a, state: Master, ready: true, priority: 255, advskew: 0, demotion: 0, interface: eth0, since: '2026-09-21T14:13:20Z'}
        conditions:
        - {type: Accepted, status: 'True', observedGeneration: 1, lastTransitionTime: '2026-09-21T14:13:20Z', reason: Accepted,
          message: runs with VHID 7 on a}
        - {type: Programmed, status: 'True', observedGeneration: 1, lastTransitionTime: '2026-09-21T14:13:20Z', reason: Programmed,
          message: runs on a}
        - {type: Ready, status: 'True', observedGeneration: 1, lastTransitionTime: '2026-09-21T14:13:20Z', reason: MasterElected,
          message: a has the addresses}
        - {type: Degraded, status: 'True', observedGeneration: 1, lastTransitionTime: '2026-09-21T14:13:20Z', reason: NoBackup,
          message: 'no other node could take over; status.members says why, or add a node'}
        - {type: SplitBrain, status: 'False', observedGeneration: 1, lastTransitionTime: '2026-09-21T14:13:20Z', reason: OneMaster,
          message: a is the only master}
    NODE:
    - metadata:
        uid: uid-1
        generation: 1
        creationTimestamp: '2026-09-21T14:13:20Z'
        name: a
        labels: {}
        annotations: {}
        resourceVersion: '1'
      spec: {}
      status:
        addresses:
        - {type: InternalIP, address: 10.77.0.1}
        conditions:
        - {type: Ready, status: 'True'}
    CARP_NODE:
    - apiVersion: kubecarp.io/v1alpha1
      kind: CarpNode
      metadata:
        uid: uid-3
        generation: 2
        creationTimestamp: '2026-09-21T14:13:20Z'
        name: a
        labels: {app.kubernetes.io/managed-by: kubecarp-operator}
        ownerReferences:
        - {apiVersion: v1, kind: Node, name: a, uid: uid-1}
        resourceVersion: '11'
      spec:
        groups:
        - name: web
          version: 8f446a90744a
          vhid: 7
          addresses: [10.77.0.100/24]
          advskew: 0
          advertisementInterval: 500ms
          authentication: {mode: Strict, secretName: kubecarp-key-web, sign: key-1}
          virtualMAC: false
          preemption: {enabled: true, delay: 0s}
          healthChecks:
          - name: web
            tcpSocket: {port: 80}
            period: 4s
            timeout: 3s
            initialDelay: 2s
          suspicion: false
      status:
        observedGeneration: 2
        agent: {version: 0.1.0}
        sidecar: {running: true}
        interfaces:
        - name: eth0
          state: Up
          addresses: [10.77.0.1/24]
        groups:
        - name: web
          version: 8f446a90744a
          vhid: 7
          state: Master
          since: '2026-09-21T14:13:20Z'
          interface: eth0
          interfaceState: Up
          advskew: 0
          demotion:
            total: 0
            excluded: false
            reasons: []
          addresses:
          - {address: 10.77.0.100/24, held: true}
          mastersSeen: 1
          transitions: 1
          splitBrains: 0
    SECRET:
    - apiVersion: v1
      kind: Secret
      type: kubecarp.io/key-ring
      metadata:
        uid: uid-4
        generation: 1
        creationTimestamp: '2026-09-21T14:13:20Z'
        name: kubecarp-key-web
        namespace: kubecarp-system
        labels: {app.kubernetes.io/managed-by: kubecarp-operator, kubecarp.io/group: web}
        annotations: {}
        ownerReferences:
        - {apiVersion: kubecarp.io/v1alpha1, kind: CarpGroup, name: web, uid: uid-2}
        resourceVersion: '6'
      data: {key-1: MDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMQ==, sign: a2V5LTE=}
