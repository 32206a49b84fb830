# What e3a27670 offered and stored. Written by record.py.
definitions:
  v1alpha1 CarpGroup: apiVersion:string kind:string metadata:object spec:object status:object
  v1alpha1 CarpGroup columns: Addresses Age Interval Master Members Mode Next Ready Reason Since Successor Transitions VHID
  v1alpha1 CarpGroup names: carp carpgroup carpgroups kubecarp
  v1alpha1 CarpGroup.spec: addresses[]:string advertisementInterval:string authentication:object detection=DeadTime detection=Probe
    fence=Auto fence=Lifetime fence=Required healthChecks[]:object hostPorts=Closed hostPorts=Open interface:object macAddress=Auto
    macAddress=Interface macAddress=Virtual network:object nodeSelector:object onCordon=HandOver onCordon=Keep peers:object
    preemption:object priorities[]:object requiredChecks:integer suspicion:boolean syncGroup:string vhid:integer virtualMAC:boolean
  v1alpha1 CarpGroup.spec.authentication: dialect=Common dialect=OpenBSD mode=Compatible mode=Strict secretRef:object
  v1alpha1 CarpGroup.spec.authentication.secretRef: name:string
  v1alpha1 CarpGroup.spec.healthChecks[]: demotion:integer exec:object failureThreshold:integer httpGet:object initialDelay:string
    initialDelaySeconds:integer link:object name:string onFailure=Demote onFailure=Exclude period:string periodSeconds:integer
    ping:object successThreshold:integer tcpSocket:object timeout:string timeoutSeconds:integer
  v1alpha1 CarpGroup.spec.healthChecks[].exec: command[]:string
  v1alpha1 CarpGroup.spec.healthChecks[].httpGet: host:string httpHeaders[]:object path:string port:integer scheme=HTTP scheme=HTTPS
    serverName:string statuses[]:integer
  v1alpha1 CarpGroup.spec.healthChecks[].httpGet.httpHeaders[]: name:string value:string
  v1alpha1 CarpGroup.spec.healthChecks[].link: interface:string
  v1alpha1 CarpGroup.spec.healthChecks[].ping: host:string interface:string
  v1alpha1 CarpGroup.spec.healthChecks[].tcpSocket: host:string port:integer
  v1alpha1 CarpGroup.spec.interface: name:string pattern:string
  v1alpha1 CarpGroup.spec.network: routes[]:string subnets[]:string
  v1alpha1 CarpGroup.spec.nodeSelector: matchExpressions[]:object matchLabels:object
  v1alpha1 CarpGroup.spec.nodeSelector.matchExpressions[]: key:string operator=DoesNotExist operator=Exists operator=In operator=NotIn
    values[]:string
  v1alpha1 CarpGroup.spec.peers: mode=Multicast mode=Unicast
  v1alpha1 CarpGroup.spec.preemption: delay:string enabled:boolean
  v1alpha1 CarpGroup.spec.priorities[]: node:string priority:integer
  v1alpha1 CarpGroup.status: addresses[]:string advertisementInterval:string conditions[]:object interval:string master:object
    memberCount:integer members[]:object next:string observedGeneration:integer readyCount:integer spread:object successor:string
    summary:object transitions:integer unserved[]:object vhid:integer
  v1alpha1 CarpGroup.status.conditions[]: lastTransitionTime:string message:string observedGeneration:integer reason:string
    status=False status=True status=Unknown type:string
  v1alpha1 CarpGroup.status.master: interface:string node:string since:string
  v1alpha1 CarpGroup.status.members[]: advskew:integer demotion:integer fitness:string interface:string interfaceMac:boolean
    message:string node:string priority:integer ready:boolean reason:string since:string state:string
  v1alpha1 CarpGroup.status.spread: addresses[]:string nodes[]:string
  v1alpha1 CarpGroup.status.summary: addresses:string members:string
  v1alpha1 CarpGroup.status.unserved[]: message:string reason:string service:string
  v1alpha1 CarpNode: apiVersion:string kind:string metadata:object spec:object status:object
  v1alpha1 CarpNode columns: Age Generation Problem Running Sidecar Version
  v1alpha1 CarpNode names: carpnode carpnodes kubecarp
  v1alpha1 CarpNode.spec: groups[]:object keys:object rollCall:integer
  v1alpha1 CarpNode.spec.groups[]: addresses[]:string advertisementInterval:string advskew:integer authentication:object demotion:integer
    detection:string fence:string handover:object healthChecks[]:object hostPorts:string interface:string interfacePattern:string
    macAddress:string name:string network:object peers:object preemption:object requiredChecks:integer suspicion:boolean syncGroup:string
    version:string vhid:integer virtualMAC:boolean
  v1alpha1 CarpNode.spec.groups[].authentication: accept[]:string dialect:string mode:string owner:string secretName:string
    sign:string
  v1alpha1 CarpNode.spec.groups[].handover: force:boolean id:string requestedAt:string to:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[]: demotion:any exec:object failureThreshold:integer httpGet:object initialDelay:string
    link:object name:string period:string ping:object successThreshold:integer tcpSocket:object timeout:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].exec: command[]:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].httpGet: headers[]:object host:string path:string port:integer scheme:string
    serverName:string statuses[]:integer
  v1alpha1 CarpNode.spec.groups[].healthChecks[].httpGet.headers[]: name:string value:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].link: interface:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].ping: host:string interface:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].tcpSocket: host:string port:integer
  v1alpha1 CarpNode.spec.groups[].network: routes[]:string subnets[]:string
  v1alpha1 CarpNode.spec.groups[].peers: addresses[]:string mode:string
  v1alpha1 CarpNode.spec.groups[].preemption: delay:string enabled:boolean
  v1alpha1 CarpNode.spec.keys: sealed:string version:string
  v1alpha1 CarpNode.status: agent:object detour:object gateways[]:string groups[]:object hostPorts[]:object interfaces[]:object
    observedGeneration:integer outdatedView:string problems[]:string sidecar:object
  v1alpha1 CarpNode.status.agent: publicKey:string version:string
  v1alpha1 CarpNode.status.detour: active:boolean avoidedHosts[]:object handoverWarnings[]:string hasAddresses:boolean isolated:boolean
    neighbors[]:string olderConnections:integer probing:boolean problems[]:string reason:string skippedServices[]:object spread[]:object
    translatedServices:integer unknownHosts[]:string
  v1alpha1 CarpNode.status.detour.avoidedHosts[]: name:string since:string state:string
  v1alpha1 CarpNode.status.detour.skippedServices[]: name:string reason:string
  v1alpha1 CarpNode.status.detour.spread[]: addresses[]:string nodes[]:object problem:string
  v1alpha1 CarpNode.status.detour.spread[].nodes[]: name:string reason:string slots:integer
  v1alpha1 CarpNode.status.groups[]: addressConflict:object addresses[]:object advskew:integer authenticationFailed:boolean
    demotion:object fence:object fitness:string handover:object healthChecks[]:object interface:string interfaceMac:boolean
    interfaceState=Down interfaceState=Missing interfaceState=Up master:object mastersSeen:integer missingAddresses[]:string
    name:string parked:boolean reason:string servicesWithoutPods[]:string since:string source:string splitBrains:integer state=Backup
    state=Handover state=Init state=Master transitions:integer version:string vhid:integer warnings[]:string
  v1alpha1 CarpNode.status.groups[].addressConflict: at:string mac:string
  v1alpha1 CarpNode.status.groups[].addresses[]: address:string held:boolean
  v1alpha1 CarpNode.status.groups[].demotion: excluded:boolean reasons[]:object total:integer
  v1alpha1 CarpNode.status.groups[].demotion.reasons[]: amount:integer name:string
  v1alpha1 CarpNode.status.groups[].fence: active:string reason:string
  v1alpha1 CarpNode.status.groups[].handover: id:string message:string result:string
  v1alpha1 CarpNode.status.groups[].healthChecks[]: httpStatus:integer message:string name:string passing:boolean
  v1alpha1 CarpNode.status.groups[].master: local:boolean source:string
  v1alpha1 CarpNode.status.hostPorts[]: legacy:boolean port:integer protocol:string
  v1alpha1 CarpNode.status.interfaces[]: addresses[]:string name:string state:string vhidsInUse[]:integer
  v1alpha1 CarpNode.status.sidecar: running:boolean started:string version:string
  v1alpha1 CarpPool: apiVersion:string kind:string metadata:object spec:object status:object
  v1alpha1 CarpPool columns: Age Assigned Auto Outside Reason
  v1alpha1 CarpPool names: carppool carppools kubecarp
  v1alpha1 CarpPool.spec: addresses[]:string autoAssign:boolean group:object namespaceSelector:object priority:integer serviceSelector:object
    spread=Nodes spread=None
  v1alpha1 CarpPool.spec.group: advertisementInterval:string detection=DeadTime detection=Probe fence=Auto fence=Lifetime
    fence=Required hostPorts=Closed hostPorts=Open interface:object macAddress=Auto macAddress=Interface macAddress=Virtual
    network:object nodeSelector:object onCordon=HandOver onCordon=Keep peers:object preemption:object
  v1alpha1 CarpPool.spec.group.interface: name:string pattern:string
  v1alpha1 CarpPool.spec.group.network: routes[]:string subnets[]:string
  v1alpha1 CarpPool.spec.group.nodeSelector: matchExpressions[]:object matchLabels:object
  v1alpha1 CarpPool.spec.group.nodeSelector.matchExpressions[]: key:string operator=DoesNotExist operator=Exists operator=In
    operator=NotIn values[]:string
  v1alpha1 CarpPool.spec.group.peers: mode=Multicast mode=Unicast
  v1alpha1 CarpPool.spec.group.preemption: delay:string enabled:boolean
  v1alpha1 CarpPool.spec.namespaceSelector: matchExpressions[]:object matchLabels:object
  v1alpha1 CarpPool.spec.namespaceSelector.matchExpressions[]: key:string operator=DoesNotExist operator=Exists operator=In
    operator=NotIn values[]:string
  v1alpha1 CarpPool.spec.serviceSelector: matchExpressions[]:object matchLabels:object
  v1alpha1 CarpPool.spec.serviceSelector.matchExpressions[]: key:string operator=DoesNotExist operator=Exists operator=In
    operator=NotIn values[]:string
  v1alpha1 CarpPool.status: assigned:integer conditions[]:object observedGeneration:integer outsideCount:integer outside[]:string
    summary:string total:integer
  v1alpha1 CarpPool.status.conditions[]: lastTransitionTime:string message:string observedGeneration:integer reason:string
    status=False status=True status=Unknown type:string
helm_values:
  values: admissionPolicy:object agent:object apiServer:object commonLabels:null commonLabels:object crds:object detour:object
    extraObjects[]:object fullnameOverride:boolean fullnameOverride:integer fullnameOverride:null fullnameOverride:string
    global:null global:object image:object imagePullSecrets[]:object layout= layout=agent layout=node loadBalancer:object
    nameOverride:boolean nameOverride:integer nameOverride:null nameOverride:string networkPolicy:object node:object nodeLabels:object
    operator:object prometheus:object rbac:object serviceAccounts:object sidecar:object
  values.admissionPolicy: enabled:boolean enabled:null
  values.agent: 'affinity:null affinity:object extraArgs[]:string extraEnv[]:object hostPath:string logLevel=debug logLevel=error
    logLevel=info logLevel=warning metricsHost= metricsHost=0.0.0.0 metricsHost=127.0.0.1 metricsHost=:: metricsHost=None
    metricsPort:integer nodeSelector:null nodeSelector:object podAnnotations:null podAnnotations:object podLabels:null podLabels:object
    priorityClassName:null priorityClassName:string resources:null resources:object seLinuxOptions:null seLinuxOptions:object
    serviceAccount:object terminationGracePeriodSeconds:integer terminationGracePeriodSeconds:null tolerations[]:object updateStrategy:null
    updateStrategy:object'
  values.agent.resources: claims[]:object limits:null limits:object requests:null requests:object
  values.agent.serviceAccount: annotations:null annotations:object create:boolean create:null name:null name:string
  values.agent.updateStrategy: rollingUpdate:null rollingUpdate:object type=OnDelete type=RollingUpdate
  values.apiServer: host:string port:integer
  values.crds: enabled:boolean enabled:null install:boolean install:null keep:boolean keep:null
  values.detour: clusterIPs:boolean clusterIPs:null enabled:boolean enabled:null markPods:boolean markPods:null resetAfter:null
    resetAfter:number resetAfter:string resources:null resources:object
  values.detour.resources: claims[]:object limits:null limits:object requests:null requests:object
  values.image: digest:string pullPolicy=Always pullPolicy=IfNotPresent pullPolicy=Never repository:string tag:number tag:string
  values.loadBalancer: classless:boolean classless:null enabled:boolean enabled:null
  values.networkPolicy: apiServerPorts[]:integer enabled:boolean enabled:null metricsFrom[]:object
  values.node: 'affinity:null affinity:object agent:object hostPath:string metricsHost= metricsHost=0.0.0.0 metricsHost=127.0.0.1
    metricsHost=:: metricsHost=None nodeSelector:null nodeSelector:object podAnnotations:null podAnnotations:object podLabels:null
    podLabels:object priorityClassName:null priorityClassName:string seLinuxOptions:null seLinuxOptions:object sidecar:object
    terminationGracePeriodSeconds:integer terminationGracePeriodSeconds:null tolerations[]:object updateStrategy:null updateStrategy:object'
  values.node.agent: logLevel=debug logLevel=error logLevel=info logLevel=warning metricsPort:integer resources:null resources:object
  values.node.agent.resources: claims[]:object limits:null limits:object requests:null requests:object
  values.node.sidecar: metricsPort:integer probePort:integer resources:null resources:object seccompProfile:null seccompProfile:object
  values.node.sidecar.resources: claims[]:object limits:null limits:object requests:null requests:object
  values.node.sidecar.seccompProfile: localhostProfile:string type=Localhost type=RuntimeDefault
  values.node.updateStrategy: rollingUpdate:null rollingUpdate:object type=OnDelete type=RollingUpdate
  values.nodeLabels: enabled:boolean enabled:null
  values.operator: affinity:null affinity:object extraArgs[]:string extraEnv[]:object hostNetwork:boolean hostNetwork:null
    leaderElection:boolean leaderElection:null logFormat=json logFormat=text logLevel=debug logLevel=error logLevel=info logLevel=warning
    metricsPort:integer nodeSelector:null nodeSelector:object podAnnotations:null podAnnotations:object podLabels:null podLabels:object
    priorityClassName:null priorityClassName:string replicas:integer resources:null resources:object serviceAccount:object
    tolerations[]:object vhidRange:string
  values.operator.resources: claims[]:object limits:null limits:object requests:null requests:object
  values.operator.serviceAccount: annotations:null annotations:object create:boolean create:null name:null name:string
  values.prometheus: dashboard:null dashboard:object podMonitor:object prometheusRule:object serviceMonitor:object
  values.prometheus.dashboard: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.podMonitor: enabled:boolean enabled:null interval:string labels:null labels:object
  values.prometheus.prometheusRule: alerts:object enabled:boolean enabled:null labels:null labels:object runbookUrl:string
  values.prometheus.prometheusRule.alerts: addressConflict:object agentFailing:object authenticationFailed:object flapping:object
    loopLag:object memberDown:object multipleMasters:object noMaster:object operatorDown:object poolNearlyFull:object unserved:object
  values.prometheus.prometheusRule.alerts.addressConflict: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.agentFailing: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.authenticationFailed: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.flapping: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.loopLag: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.memberDown: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.multipleMasters: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.noMaster: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.operatorDown: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.poolNearlyFull: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.unserved: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.serviceMonitor: enabled:boolean enabled:null interval:string labels:null labels:object
  values.rbac: aggregate:boolean aggregate:null create:boolean create:null oldAgents:boolean oldAgents:null
  values.serviceAccounts: create:boolean create:null node:null node:string operator:null operator:string
  values.sidecar: allowExecChecks:boolean allowExecChecks:null extraArgs[]:string extraEnv[]:object metricsPort:integer probePort:integer
    resources:null resources:object seccompProfile:null seccompProfile:object
  values.sidecar.resources: claims[]:object limits:null limits:object requests:null requests:object
  values.sidecar.seccompProfile: localhostProfile:string type=Localhost type=RuntimeDefault
configuration:
  group: addresses advert_interface advertisement_interval advskew authentication demotion detection detection=DeadTime detection=Probe
    fence fence=Auto fence=Lifetime fence=Required health_checks hook host_ports host_ports=Closed host_ports=Open ignore_carrier
    interface interface_pattern mac_address mac_address=Auto mac_address=Interface mac_address=Virtual name network peers
    preemption prepare priority required_checks routes rules suspicion sync_group version vhid virtual_mac
  group.authentication: accept_key_files accept_keys dialect dialect=Common dialect=OpenBSD key key_file mode mode=Compatible
    mode=Strict
  group.health_checks: demotion demotion=Exclude exec failure_threshold http_get initial_delay link name period ping success_threshold
    tcp_socket timeout
  group.health_checks.exec: command
  group.health_checks.http_get: headers host path port scheme scheme=HTTP scheme=HTTPS server_name statuses
  group.health_checks.http_get.headers: name value
  group.health_checks.link: interface
  group.health_checks.ping: host interface
  group.health_checks.tcp_socket: host port
  group.network: routes subnets
  group.peers: addresses mode mode=Multicast mode=Unicast
  group.preemption: delay enabled
  top: control_socket generation group log_format log_format=auto log_format=json log_format=text log_level log_level=debug
    log_level=error log_level=info log_level=warning metrics_address node probe_port state_dir
commands:
  carp-agent: --help --version -h
  carp-agent run: --ca-file= --config= --control-socket= --daemon-set= --detour-always-probe --detour-cluster-ips --detour-folder=
    --gone-after= --help --log-level= --log-level=debug --log-level=error --log-level=info --log-level=warning --metrics-address=
    --namespace= --node-ip= --node= --server= --sidecar-metrics-address= --sidecar-probe-port= --token-file= -c= -h -s=
  carp-detour: --help --version -h
  carp-detour run: --folder= --help --log-level= --log-level=debug --log-level=error --log-level=info --log-level=warning
    --reset-after= -h
  carp-operator: --help --version -h
  carp-operator crds: --directory= --help
  carp-operator run: --classless --help --kubeconfig= --leader-election --log-format= --log-format=auto --log-format=json
    --log-format=text --log-level= --log-level=debug --log-level=error --log-level=info --log-level=warning --mark-pods --metrics-address=
    --namespace= --no-classless --no-leader-election --no-services --node-labels --services --vhid-range=
  carp-sidecar: --help --version -h
  carp-sidecar check: --config= --help --output= -c= -h -o= -o=json -o=table file=
  carp-sidecar completion: --help -h shell= shell=bash shell=zsh
  carp-sidecar demo: --help --simulate -h
  carp-sidecar demote: --exclude --help --output= --socket= -h -o= -o=json -o=table -s= amount= group=
  carp-sidecar doctor: --help --output= --vhid= --wait= -h -o= -o=json -o=table address=
  carp-sidecar handover: --force --help --no-wait --output= --socket= --to= -h -o= -o=json -o=table -s= group=
  carp-sidecar import: --config-id= --help --join --kubernetes --output= --passwords= -h -i= -o= file= more_files=
  carp-sidecar key: --help -h
  carp-sidecar reload: --help --output= --socket= -h -o= -o=json -o=table -s=
  carp-sidecar resign: --help --output= --socket= -h -o= -o=json -o=table -s= group=
  carp-sidecar run: --agent-group= --allow-exec --config= --help -c= -h file=
  carp-sidecar status: --help --output= --socket= -h -o= -o=json -o=name -o=table -o=wide -s= group=
  carp-sidecar timeline: --help --output= -h -o= -o=html -o=table group= logs=
  carp-sidecar undemote: --help --output= --socket= -h -o= -o=json -o=table -s= group=
  carp-sidecar version: --help -h
  carp-sidecar watch: --help --output= --socket= -h -o= -o=json -o=table -o=wide -s=
  kubectl carp: --api-exit-code= --context= --help --kubeconfig= --namespace= --operator-namespace= --version -h -n=
  kubectl carp balance: --api-exit-code= --context= --dry-run --help --kubeconfig= --namespace= --no-wait --operator-namespace=
    --timeout= -n=
  kubectl carp completion: --help shell= shell=bash shell=fish shell=kubectl shell=zsh
  kubectl carp describe: --api-exit-code= --context= --help --kubeconfig= --namespace= --operator-namespace= --output= -n=
    -o= -o=json -o=table -o=yaml group=
  kubectl carp doctor: --api-exit-code= --context= --help --kubeconfig= --namespace= --operator-namespace= -n= address= nodes=
  kubectl carp drain: --api-exit-code= --context= --help --kubeconfig= --namespace= --operator-namespace= --output= --simulate
    --timeout= --wait -n= -o= -o=json -o=table -o=yaml node=
  kubectl carp handover: --api-exit-code= --context= --force --help --kubeconfig= --namespace= --no-wait --operator-namespace=
    --timeout= --to= -n= group=
  kubectl carp maintenance: --api-exit-code= --context= --help --kubeconfig= --namespace= --no-wait --operator-namespace=
    --timeout= -n= node= switch= switch=off switch=on
  kubectl carp reassign: --all --api-exit-code= --context= --help --kubeconfig= --namespace= --no-wait --operator-namespace=
    --timeout= -n= services=
  kubectl carp render: --config-dir= --filename= --for= --format= --format=json --format=toml --help --image= --key-file=
    --mac-address= --mac-address=Auto --mac-address=Interface --mac-address=Virtual --metrics-address= --node-file= --node=
    --output= --probe-port= --selinux --state-dir= --static-pod -f= -o=
  kubectl carp rotate-key: --api-exit-code= --context= --help --kubeconfig= --namespace= --no-wait --operator-namespace= --timeout=
    -n= group=
  kubectl carp status: --api-exit-code= --check --context= --help --kubeconfig= --namespace= --operator-namespace= --output=
    --watch -n= -o= -o=json -o=table -o=wide -o=yaml -w groups=
  kubectl carp timeline: --api-exit-code= --context= --help --kubeconfig= --namespace= --operator-namespace= --output= -n=
    -o= -o=html -o=table group=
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
  carp_agent_view_outdated: (gauge)
  carp_build_info: (gauge) python version
  carp_config_generation: (gauge)
  carp_config_problems: (gauge)
  carp_demotion: (gauge) group
  carp_excluded: (gauge) group
  carp_fenced: (gauge) group
  carp_gated: (gauge) group
  carp_health_check_passing: (gauge) check group
  carp_interface_up: (gauge) group interface
  carp_last_advert_age_seconds: (gauge) group
  carp_loop_lateness_seconds: (histogram) le
  carp_masters_seen: (gauge) group
  carp_memory_blocks: (gauge)
  carp_operator_api_writes: (counter) kind result
  carp_operator_group_members: (gauge) group
  carp_operator_groups: (gauge) condition status
  carp_operator_last_reconcile_timestamp_seconds: (gauge)
  carp_operator_leader: (gauge)
  carp_operator_marking: (gauge)
  carp_operator_objects: (gauge) kind
  carp_operator_pod_marks: (counter) result
  carp_operator_pool_addresses: (gauge) pool state
  carp_operator_reconcile: (counter) result
  carp_operator_reconcile_duration_seconds: (histogram) le
  carp_operator_services_waiting: (gauge) reason
  carp_operator_unserved: (gauge) group name reason
  carp_packets_rejected: (counter) group reason
  carp_split_brains: (counter) group
  carp_state: (gauge) group state
  carp_takeover_seconds: (histogram) group le
  carp_takeover_step_seconds: (histogram) le step
  carp_transitions: (counter) group reason
  carp_unreadable_kernel_messages: (counter)
  routes of the agent: /healthz /metrics /readyz
  routes of the operator: /healthz /metrics /readyz
  routes of the sidecar: /groups/intranet/master /healthz /metrics /readyz
cluster_names:
  alerts: KubecarpAddressConflict KubecarpAgentFailing KubecarpAuthenticationFailed KubecarpFlapping KubecarpLoopLag KubecarpMemberDown
    KubecarpMultipleMasters KubecarpNoMaster KubecarpOperatorDown KubecarpPoolNearlyFull KubecarpUnserved
  annotations, labels and types: kubecarp.io/AddressAssigned kubecarp.io/Spread kubecarp.io/Unserved kubecarp.io/addresses
    kubecarp.io/carp kubecarp.io/group kubecarp.io/handover kubecarp.io/handover-force kubecarp.io/handover-to kubecarp.io/key-ring
    kubecarp.io/maintenance kubecarp.io/mark kubecarp.io/marks-pods kubecarp.io/pool kubecarp.io/rotate-key kubecarp.io/services
    kubecarp.io/share kubecarp.io/spread kubecarp.io/spread-addresses
kubectl_json:
  describe: addresses advertisementInterval events findings healthy interval master memberCount members mode name next readyCount
    services successor transitions vhid
  describe.events[]: note reason time type
  describe.findings[]: level sentence word
  describe.master: interface node since
  describe.members[]: advskew demotion interface message node priority ready reason since state
  drain: moves node olderConnections safe shares stays unserved
  drain.moves[]: address from group note to
  drain.stays[]: group master note
  status: groups headline healthy nodes operator pods pools protections services
  status.groups[]: addresses advertisementInterval findings healthy interval master memberCount members mode name next readyCount
    services successor transitions vhid
  status.groups[].findings[]: level sentence word
  status.groups[].master: interface node since
  status.groups[].members[]: advskew demotion interface message node priority ready reason since state
  status.nodes[]: cordoned findings maintenance name ready
  status.nodes[].findings[]: level sentence word
  status.operator: findings
  status.operator.findings[]: level sentence word
  status.protections: behindIngress newConnections openConnections
  status.protections.behindIngress: reason state
  status.protections.newConnections: reason state
  status.protections.openConnections: reason state
  status.services[]: findings name
  status.services[].findings[]: level sentence word
library:
  auth: CompatibleDigest(password,vhid,addresses,*,signs_link_local=) PASSWORD_LENGTH STRICT_KEY_LENGTH StrictDigest(key)
  auth.CompatibleDigest: sign(self,counter) verify(self,counter,digest)
  auth.StrictDigest: sign(self,message) verify(self,message,digest)
  compatible: CompatibleCodec(config,random_bits) ROLLOUT_S
  compatible.CompatibleCodec: advert(self,rank,master_for_s,now) bow_out(self,rank,successor_id=) has_signed(self,header,data)
    presigned_bow_out(self,rank) receive_untrusted(self,data,origin,now) reconfigure(self,config,now) repeat(self,now)
  config: Action Authentication(*,mode=,key=,accept=,dialect=) DEFAULT_CONTROL_SOCKET DEFAULT_DETECTION DEFAULT_INTERVAL_S
    DEFAULT_STATE_DIR Detection Dialect Exec(*,command) Fence GroupConfig(*,name,vhid,addresses,interface=,interface_pattern=,advskew=,advertisement_interval_s=,authentication=,mac_address=,preemption=,peers=,health_checks=,required_checks=,sync_group=,subnets=,routes=,rules=,network=,advert_interface=,ignore_carrier=,detection=,demotion=,hook=,prepare=,fence=,host_ports=,version=,written=)
    HealthCheck(*,name,action,period_s=,timeout_s=,initial_delay_s=,success_threshold=,failure_threshold=,demotion=) HostPorts
    HttpGet(*,port,host=,path=,scheme=,headers=,statuses=,server_name=) LinkUp(*,interface) MacAddress Mode Network(*,subnets=,routes=)
    PeerMode Peers(*,mode=,addresses=) Ping(*,host,interface=) Preemption(*,enabled=,delay_s=) SHORTEST_FENCED_S SHORTEST_GATED_S
    SidecarConfig(*,groups=,node=,generation=,state_dir=,control_socket=,metrics_address=,probe_port=,log_format=,log_level=,written=,notices=)
    TcpSocket(*,port,host=) default_failure_threshold(action)
  config.Authentication: accept dialect key mode
  config.Detection: DEAD_TIME PROBE
  config.Dialect: COMMON OPENBSD
  config.Exec: command
  config.Fence: AUTO LIFETIME REQUIRED
  config.GroupConfig: addresses advert_interface advertisement_interval_s advskew authentication demotion detection fence
    has_virtual_mac health_checks hook host_ports ignore_carrier interface interface_pattern mac_address may_be_fenced name
    network peers preemption prepare priority required_checks routes rules subnets sync_group version vhid virtual_mac_address
    written
  config.HealthCheck: action demotion failure_threshold initial_delay_s name period_s success_threshold timeout_s
  config.HostPorts: CLOSED OPEN
  config.HttpGet: headers host path port scheme server_name statuses
  config.LinkUp: interface
  config.MacAddress: AUTO INTERFACE VIRTUAL
  config.Mode: COMPATIBLE STRICT
  config.Network: routes serves(self,address) subnets
  config.PeerMode: MULTICAST UNICAST
  config.Peers: addresses mode
  config.Ping: host interface
  config.Preemption: delay_s enabled
  config.SidecarConfig: control_socket generation groups log_format log_level metrics_address node notices probe_port state_dir
    written
  config.TcpSocket: host port
  config_agent: Reading(*,config,problems=,refused=) read_agent_document(document,*,load_key,running=,allow_exec=)
  config_agent.Reading: config problems refused
  config_kinds: Choice(values) Duration() Flag() Kind ListOf(item,most=,least=) Number(lowest,highest) Old(field,kind,translate,key=)
    Reach Setting(key,kind,meaning,reach=,*,left_out=,filled_in=,dispensable=,part_of=,old=) Table(shape,*settings) Text(longest=,pattern=,complaint=,shortest=)
  config_kinds.Choice: by_word
  config_kinds.ListOf: item least most
  config_kinds.Number: highest lowest
  config_kinds.Old: field key kind translate
  config_kinds.Reach: CARP_GROUP CARP_NODE CARP_POOL FILE
  config_kinds.Setting: attribute dispensable field filled_in key kind left_out meaning old part_of reach
  config_kinds.Table: default(self,setting) requires(self,setting) settings shape within(self,reach)
  config_kinds.Text: complaint longest pattern shortest
  config_probes: read_health_checks(group)
  config_reader: LoadKey find_clashes(groups) how_to_get_a_key(file=) pattern_problem(pattern) read_document(document,*,load_key)
    read_group(fields,load_key) read_health_checks(group) read_key(data,mode) read_settings(top,groups)
  config_table: ACTIONS AUTHENTICATION GROUP HEALTH_CHECK HTTP_GET MAX_ADDRESSES MAX_PATTERN NETWORK PEERS
  config_writer: WriteKeys camel(document) group_to_document(group) key_texts(group) snake(document) to_document(config,keys)
    write_value(value,kind)
  conflict: ConflictDetector(engine) DEFEND_INTERVAL_S
  conflict.ConflictDetector: claimed(self,mac,now) judge(self,now) next_timer(self)
  counter: Budgets(rate_per_s,burst,gap_s=) Counter(epoch) Identity(sender_id,epoch) TokenBucket(rate_per_s,burst,gap_s=)
  counter.Budgets: take(self,name,now)
  counter.Counter: epoch jump_past(self,remembered) next(self) presigned_bow_out(self) value
  counter.Identity: epoch for_group(self,name) sender_id
  counter.TokenBucket: take(self,now)
  demotion: Demotions()
  demotion.Demotions: excluded fitness fitness_of(self,name) is_in_sync_group items(self) own_fitness set(self,name,amount,fitness=)
    total
  document: Fields(table,place,problems) Problems(*,ignore_unknown=) format_duration_s(seconds) is_name(value) parse_duration_s(text)
  document.Fields: boolean(self,key,*,default) choice(self,key,default,choices) duration_s(self,key,default_s) has(self,key)
    ignore(self,*keys) integer(self,key,default,lowest,highest) integers(self,key,lowest,highest) is_text(self,key) name(self,key)
    place problem(self,key,message) problems refuse_unknown(self) respell(self,old,new,value) table(self,key) tables(self,key)
    text(self,key,default) texts(self,key) written
  document.Problems: add(self,place,message) found ignore_unknown ignored notices
  durations: format_duration_s(seconds) parse_duration_s(text)
  effects: AddAddresses(request,limit_s) AddressConflict(owner) AddressesFree() AddressesHeld(took_s=) Announce() DemotionChanged(total,excluded)
    Effect IdentityChanged(epoch,twin) LeaveToSuccessor() MasterDead(source,reason,silent_since) PacketRejected(reason,source,detail=)
    Prepare() ProbeAddress() ProbeMaster(source) Reason ReleaseAddresses() RemoveAddresses(request) SplitBrain(source,won,race=)
    State StateChanged(old,new,reason) SuccessorReady(successor_id,problem=) TakeAddresses() Trouble(sentence,severe=)
  effects.AddAddresses: limit_s request
  effects.AddressConflict: owner
  effects.AddressesHeld: took_s
  effects.DemotionChanged: excluded total
  effects.IdentityChanged: epoch twin
  effects.MasterDead: reason silent_since source
  effects.PacketRejected: detail reason source
  effects.ProbeMaster: source
  effects.Reason: ADDRESS_FAILED BETTER_MASTER CLOSED EXCLUDED LINK_DOWN LINK_UP MASTER_BOWED_OUT MASTER_DEMOTED MASTER_HOST_DEAD
    MASTER_PROCESS_DEAD MASTER_TIMED_OUT NOBODY_THERE NO_SUCCESSOR PREEMPTED_WORSE REQUESTED STALLED STARTED SUCCESSOR_HEARD
  effects.RemoveAddresses: request
  effects.SplitBrain: race source won
  effects.State: BACKUP HANDOVER INIT MASTER holds_addresses
  effects.StateChanged: new old reason
  effects.SuccessorReady: problem successor_id
  effects.Trouble: sentence severe
  election: DEMOTED_ADVSKEW Demotions() Rank(advbase,advskew,demotion=,sender_id=,provisional_s=,fitness=) Standing(advbase,advskew,demotion=,sender_id=,provisional_s=,fitness=)
    TRANSITIONS Takeover(at,reason,noticed_at,held=) as_backup(mine,theirs,mode,preempt,tolerated=) as_master(mine,theirs,mode,dialect)
    gives_way(mine,theirs,mode,dialect) may(state,reason) next_state(state,reason) own_rank(config,demotion,sender_id,fitness=)
    own_standing(config,demotion,sender_id,fitness=)
  election.Demotions: excluded fitness fitness_of(self,name) is_in_sync_group items(self) own_fitness set(self,name,amount,fitness=)
    total
  election.Rank: advbase advskew demotion fitness is_bow_out provisional_s sender_id
  election.Standing: advbase advskew demotion fitness is_bow_out provisional_s sender_id
  election.Takeover: at held noticed_at reason
  engine: Engine(config,identity,random_bits)
  engine.Engine: address_answered(self,owner) addresses_failed(self,now) addresses_lost(self,now) asked_since call_backups(self,now)
    close(self,now,successor_id=) closed config count_fitness(self,counts) demotions handle_timer(self,now) handover(self,now,successor_id=,*,force=)
    is_signed_untrusted(self,data,source,destination) learn_of_death(self,dead,now) lease_ends_at(self,now) link_changed(self,up,now)
    master next_effect(self) next_timer(self) noticed_at packets_to_send(self) predecessor prepare(self,now,successor_id=,demotion=)
    prepared(self,*,ready) presigned_bow_out(self) presigned_bow_outs(self,now) provisional_s(self,now) questions_changed(self)
    reason receive_packet(self,data,origin,now) receive_probe_answer(self,answer,source,now) reconfigure(self,config,now)
    restraint rival set_demotion(self,name,amount,now,fitness=) since start(self,now,up_since=) state strict
  errors: BadPacket(reason,detail=) CarpError ConfigError(problems) Problem(place,message)
  errors.BadPacket: detail reason
  errors.ConfigError: problems
  errors.Problem: message place
  failure_detector: FailureDetector(source) ProbeAnswer
  failure_detector.FailureDetector: confirms(self,verdict,silent_since) forget_answers(self) handle_timer(self,now) host_answers
    next_timer(self) process_answered process_answers receive_advert(self,interval_s,now) receive_probe_answer(self,answer)
    silent_since source
  failure_detector.ProbeAnswer: HOST_ANSWERED PORT_UNREACHABLE PROCESS_ANSWERED
  fields: Fields(table,place,problems) Problems(*,ignore_unknown=) format_duration_s(seconds) parse_duration_s(text)
  fields.Fields: boolean(self,key,*,default) choice(self,key,default,choices) duration_s(self,key,default_s) has(self,key)
    ignore(self,*keys) integer(self,key,default,lowest,highest) integers(self,key,lowest,highest) is_text(self,key) name(self,key)
    place problem(self,key,message) problems refuse_unknown(self) respell(self,old,new,value) table(self,key) tables(self,key)
    text(self,key,default) texts(self,key) written
  fields.Problems: add(self,place,message) found ignore_unknown ignored notices
  fitness: Fitness SERIOUS handover_obstacle(master,successor,demotion,name,*,prepares) is_fitter(one,other) of_checks(failing,recovering)
    worst(causes)
  fitness.Fitness: ABLE FAILING RECOVERING UNREACHABLE describe(self,member) is_unable level named(name)
  health: Standing Thresholds(success_threshold,failure_threshold) health_demotions(standings,required,*,demoted) health_fitness(standings,demotions)
  health.Standing: FAILING PASSING RECOVERING UNKNOWN
  health.Thresholds: consecutive is_recovering observe(self,passed,now) passing probation_s recovered_at
  heard: Heard(kind,trust,rank,interval_s,master_for_s=,challenge=,peer_id=,generation=) Kind MasterSeen(source,rank,seen_at,other_source=)
    Origin(source,destination,ttl,own_address=,mac=) Trust
  heard.Heard: challenge generation interval_s kind master_for_s peer_id rank trust
  heard.Kind: ADVERT NOTICE PREPARE PREPARED PREPARING SOLICIT UNPREPARED
  heard.MasterSeen: followed_by(self,advert) other_source rank seen_at sends_from(self,source) source
  heard.Origin: destination mac own_address source ttl
  heard.Trust: FRESH STALE UNKNOWN
  host_port: parse_host_port(text)
  interop: doubtful_settings(config) rank_warnings(config,master)
  key_case: camel(document) camel_key(key) snake(document)
  messages: Kind MasterSeen(source,rank,seen_at,other_source=) Message(kind,trust,rank,interval_s,master_for_s=,challenge=,peer_id=,generation=)
    Origin(source,destination,ttl,own_address=,mac=) Trust
  messages.Kind: ADVERT NOTICE PREPARE PREPARED PREPARING SOLICIT UNPREPARED
  messages.MasterSeen: followed_by(self,advert) other_source rank seen_at sends_from(self,source) source
  messages.Message: challenge generation interval_s kind master_for_s peer_id rank trust
  messages.Origin: destination mac own_address source ttl
  messages.Trust: FRESH STALE UNKNOWN
  mismatch: has_two_digests(config) search_untrusted(config,data,origin,*,is_accepted=)
  output: escape_unencodable(*streams) json_text(document,*,indent=) printable(text) shell_word(text) write_document(text)
  ownership: KERNEL Ownership(engine) Possession TRANSITIONS
  ownership.Ownership: added(self,request,now,refusal=,*,some_held=) advertised(self,now,error=,received=) answers(self,address,now)
    changed(self,now,*,more) claimed(self,mac,now) fenced handle_timer(self,now) is_silent is_using_addresses lost(self,what,now)
    next_effect(self,now) next_timer(self) packets_to_send(self) reconsider(self,now) refusal removed(self,request,now,*,failed=)
    state stop_yielding(self,now) took_s warning(self,now)
  ownership.Possession: DROPPING FREE HELD TAKING YIELDING
  packet: BOW_OUT HEADER_LENGTH Header(vhid,advskew,advbase,demotion,counter,digest=) PROTOCOL checksum(data) decode_untrusted(data,*,source=,destination=)
    looks_like_vrrp_untrusted(data) signed_part(data) with_digest(unsigned,digest)
  packet.Header: advbase advskew counter demotion digest encode(self,trailer=) is_bow_out unsigned(self) vhid
  patterns: pattern_problem(pattern)
  preemption: FORCED_S PROVISIONAL_S Restraint(handed_over=,successor_demotion=,refused_until=,up_since=,steady_since=,waits_for_first=,_refused_s=,patient_until=,forced_until=,_is_successor_demoted=,_successor=)
    Suspension
  preemption.Restraint: became_master(self) doubtful_until(self,reason,now) forced_until handed_over lift(self) master_advertised(self,source,rank,now)
    may_preempt(self,config,provisional_master,healthy_s,now) overlooks_fitness(self,now) patient_until refused(self,now)
    refused_until steady_since succeeded_by(self,demotion,*,is_synced) successor_demotion suspension(self,delay_s,now) tolerated_demotion(self,own,now)
    up_since waits_for_first
  preemption.Suspension: ADDRESS_FAILED DELAY HANDOVER
  preparation: Assignment(master_id,master_for_s,answer) PREPARE_LIMIT_S Preparation(rank,master_for_s,successor_id,now)
  preparation.Assignment: answer is_for(self,question) master_for_s master_id
  preparation.Preparation: handle_timer(self,now) master_for_s next_timer(self) rank receive(self,answer,source,now) successor_id
  rate_limit: Budgets(rate_per_s,burst,gap_s=) TokenBucket(rate_per_s,burst,gap_s=)
  rate_limit.Budgets: take(self,name,now)
  rate_limit.TokenBucket: take(self,now)
  reason: Reason
  reason.Reason: ADDRESS_FAILED BETTER_MASTER CLOSED EXCLUDED LINK_DOWN LINK_UP MASTER_BOWED_OUT MASTER_DEMOTED MASTER_HOST_DEAD
    MASTER_PROCESS_DEAD MASTER_TIMED_OUT NOBODY_THERE NO_SUCCESSOR PREEMPTED_WORSE REQUESTED STALLED STARTED SUCCESSOR_HEARD
  routes: MAIN_TABLE RULE_PRIORITY Route(*,to,via=,interface=,source=,table=,metric=,on_link=) Rule(*,table,source=,to=,interface=,mark=,priority=)
    parse_reply_route(text) parse_route(text) parse_rule(text) parse_subnet(text)
  routes.Route: interface metric on_link source table to via
  routes.Rule: interface mark priority source table to version
  sealed_keys: sealing_context(node)
  spelling: camel(document) snake(document)
  strict: Extension(kind,interval_ms,sender_id,generation,master_for_ms=,challenge=,answer=,peer_id=,peer_counter=,provisional_s=,fitness=)
    Peer(sender_id,counter,source,seen_at,advskew,demotion,generation,fitness=) StrictCodec(config,identity,random_bits,on_identity=)
  strict.Extension: answer challenge decode_untrusted(data) encode(self) fitness generation interval_ms kind master_for_ms
    peer_counter peer_id provisional_s sender_id
  strict.Peer: advskew counter demotion fitness generation seen_at sender_id source
  strict.StrictCodec: advert(self,rank,master_for_s,now,answer_to=) bow_out(self,rank,successor_id) challenge(self,rank,doubted,now)
    challenge_newcomer(self,rank,message,now) counter generation has_signed(self,header,data) notice(self,rank,answer_to,was_master_for_s=)
    objections own_address peers prepare(self,rank,master_for_s,successor_id,now) prepare_answer(self,kind,rank,question)
    presigned_bow_out(self,rank) question(self,rank,now,peer=) receive_untrusted(self,data,origin,now) reconfigure(self,config,now=)
    reply(self,rank,message,master_for_s,now) sender_id
  suspicion: Evidence Suspicion(source)
  suspicion.Evidence: HOST_ANSWERED PORT_UNREACHABLE PROCESS_ANSWERED
  suspicion.Suspicion: confirms(self,verdict,silent_since) forget_answers(self) handle_timer(self,now) host_answers next_timer(self)
    process_answered process_answers receive_advert(self,interval_s,now) receive_probe_answer(self,answer) silent_since source
  sync_group: APART MOST_WHILE_ABLE SHARED Situation(demotions,unable,is_master,follows,fitness=) SyncGroup() UNABLE shared_fitness(situations)
  sync_group.Situation: demotions fitness follows is_master unable
  sync_group.SyncGroup: shared_demotions(self,situations,interval_s,now)
  timeline: Failover(group,began,master,reason,moments,states) Moment(after_s,member,text,state=) groups_in(lines) last_failover(group,logs)
  timeline.Failover: began group master moments reason states
  timeline.Moment: after_s member state text
  timeline_page: timeline_page(failover)
  timing: FOLLOW_UP_S HANDOVER_LIMIT_S PARKED_S RACE_S SOLICIT_COUNT SOLICIT_SPACING_S Timing(interval_s,advskew,skew_unit_s=,phase=,skewed_dead_time=)
    VERIFY_WAIT_S timing_of(config) widest_rank_delay_s(interval_s)
  timing.Timing: advert_interval_s(self,sent_advskew,master_interval_s=) advskew dead_time_s(self,master_interval_s) interval_s
    lease_s(self,state=) next_advert_at(self,sent_advskew,now) phase rank_delay_s(self,mine) skew_unit_s skewed_dead_time
    stall_limit_s
  user_files: BadFile(path,sentence) MB UnreadableFile(path,sentence) read_bytes(path,limit,*,if_missing=) read_text(path,limit,*,stdin=,damaged=)
  user_files.BadFile: problems sentence
  user_files.UnreadableFile: problems sentence
  user_text: MAX_DEPTH odd_characters(text,*,comments=) secret_bytes(data) secret_oddity(secret) to_text(data,*,damaged=)
exports:
  carp_agent.__main__: main(argv=)
  carp_agent.agent: Agent(options,log) Options(server,settings,*,config,control_socket,gone_after_s,detour_folder=,detour_cluster_ips=,daemon_set=,detour_always_probe=)
  carp_agent.backoff: Backoff(first_s,longest_s,*,jitter=) jittered(seconds)
  carp_agent.carpnode: CarpNode(name,uid,generation,spec,status) Event(version,node,bookmark=,expired=) parse_event_untrusted(line,name)
    parse_list_untrusted(data,name)
  carp_agent.cli: build_parser() main(argv=)
  carp_agent.collection: Collection(connection,path,labels,summarize,changed)
  carp_agent.configurator: Configurator(settings,path,control_socket) Outcome(problems=,reloaded=,refused=)
  carp_agent.departure: Departure(folder,daemon_set,connect,log,*,sidecar_folder=)
  carp_agent.detour_status: DetourStatus(folder,on_change)
  carp_agent.document: KeyName Settings(node,*,metrics_address,probe_port,control_socket=,node_ip=) encode(document) keep_entries(document,names,before)
    render_untrusted(node,keys,settings)
  carp_agent.endpoints: Endpoints(address,stats,log) Stats(contact) page(path,stats,now)
  carp_agent.errors: AgentError ApiError(sentence,*,status=,unreachable=,retry_after_s=) BadAnswer BadNode SidecarGone SidecarRefused(problems)
    TooLong(sentence,*,status=,unreachable=,retry_after_s=) UsageError
  carp_agent.files: read(path) remove(path) replace(path,data) sync_folder(path) written_at(path)
  carp_agent.gateways: Gateways() default_gateways()
  carp_agent.handovers: Handovers() Request(group,id,to,force=)
  carp_agent.inbox: Inbox() Worker(name,inbox,log,at_end=) start_thread(name,run,inbox,log)
  carp_agent.key_pair: open_untrusted(private,context,text) private_key(path) public_key(private)
  carp_agent.key_program: open_untrusted(private,context,text) private_key(path) public_key(private)
  carp_agent.kubeapi: Connection(server,contact,user_agent) Contact(log) Server(url,*,token_file,ca_file)
  carp_agent.list_watch: ListWatch(connection)
  carp_agent.logs: JsonFormatter(fmt=,datefmt=,style=,validate=,*,defaults=) Log(level=,*,fd=,name=) Logs(stream,*,program=)
    log_event(logger,level,sentence,/,**fields)
  carp_agent.poll_schedule: PollSchedule(limiter) RateLimiter(burst=,every_s=)
  carp_agent.report: StatusInput(document,*,time,agent_version,generation=,problems=,handovers=,gateways=,public_key=,without_pods=,outdated_view=)
    build_untrusted(given,previous) unreadable(error)
  carp_agent.reporter: Report(name,uid,status) Reporter() write(connection,report)
  carp_agent.rollout: Attempt(first_s,longest_s) Rollout(gone_after_s)
  carp_agent.sealed_keys: KeyChain(path)
  carp_agent.services: Service(addresses,ports,has_affinity,assigned=) Slice(service,ports,pods,own_zone) frontends(name,service,slices,node,zone)
    read_group_untrusted(body) read_node_untrusted(body) read_service_untrusted(body) read_slice_untrusted(node,body) with_hosts(frontend,owners)
    without_pods(service,found)
  carp_agent.sidecar: Control(path) Follower(path,report,complain) handover(path,group,to,*,force=) reload(path)
  carp_agent.times: read_time(text) write_time(at,precision=)
  carp_agent.view_file: ViewFile(folder,node,connect,log,*,cluster_ips,always_probe=,on_change=) ViewNews(outdated=,without_pods=)
  carp_agent.watcher: Listener(*args,**kwargs) Watcher(connection,node,listener,log)
  carp_common.atomic_files: replace_file(path,data,*,mode=,for_group=,durable=,own_draft=) sync_folder(folder)
  carp_common.backoff: Backoff(first_s,longest_s,*,jitter=) jittered(seconds)
  carp_common.control_connection: Connection(path,send_s,max_line_bytes)
  carp_common.detour_view: Endpoint(address,port,host,rank=) Frontend(service,address,protocol,port,endpoints,external=,sources=,obstacle=,policy_local=,has_affinity=)
    FrontendKey Host(name,addresses,ready=) Obstacle Rank Spread(addresses,nodes) Subnet(address,prefix_length) View(node,hosts=,frontends=,addresses=,problem=,spread=,subnets=)
    decode_untrusted(data,known=) encode(view) encode_frontend(frontend) packed(address) size_of(address)
  carp_common.inbox: Inbox() Worker(name,inbox,log,at_end=) start_thread(name,run,inbox,log)
  carp_common.kernel.conntrack: Connection(original,reply,status,tcp_state,identity) Direction(protocol,source,source_port,destination,destination_port)
    connections(netfilter,*,status=,mask=,hints=) forget(netfilter,unwanted)
  carp_common.kernel.legacy_iptables: legacy_table(family,name,largest=) legacy_table_names(family)
  carp_common.kernel.netfilter: Netfilter(protocol=)
  carp_common.kernel.netlink: Message(kind,flags,sequence,body) acknowledgements(data) aligned(size) attribute(kind,content)
    attributes(data,*,header_size=,strict=) messages(datagram) nested(kind,*parts) request(kind,flags,body) split(datagram)
  carp_common.kernel.nft_encoding: Table(family,name) Type(code,size) attribute(kind,content) ct(key,register=,*,original=)
    element(key,value=,*,chain=,lasts_ms=) expression(name,*attributes) goto(chain) lookup(name,*,into=,inverted=) masked(load,mask,flip=)
    match(load,data,comparison=) message(kind,flags,family,*attributes,subsystem=) meta(key,register=) nested(kind,*parts)
    number(kind,value) payload(base,offset,size,register=) registers(*types) text(kind,value) transaction(messages) verdict(code,chain=)
  carp_common.kernel.socket_buffers: widen(target,*,receive=,send=)
  carp_common.logs: JsonFormatter(fmt=,datefmt=,style=,validate=,*,defaults=) Log(level=,*,fd=,name=) Logs(stream,*,program=)
    log_event(logger,level,sentence,/,**fields)
  carp_common.output: escape_unencodable(*streams) json_text(document,*,indent=) printable(text) shell_word(text) write_document(text)
  carp_common.sealed_keys: sealing_context(node)
  carp_common.timeline: Failover(group,began,master,reason,moments,states) Moment(after_s,member,text,state=) groups_in(lines)
    last_failover(group,logs)
  carp_common.timeline_page: timeline_page(failover)
  carp_common.times: read_time(text) write_time(at,precision=)
  carp_common.user_files: BadFile(path,sentence) UnreadableFile(path,sentence) read_bytes(path,limit,*,if_missing=) read_text(path,limit,*,stdin=,damaged=)
  carp_common.webserver: Page(status,body,content_type=) WebServer(host,port,page,*,dual_stack=,rationed=) listen_when_possible(host,port,page,*,retry_s,stop,complain,rationed=)
  carp_detour.__main__: build_parser() main()
  carp_detour.departure: is_replaced(folder)
  carp_detour.kernel.call_rules: answer_calls(table,own,*,is_strict,claims=) hooks(table) is_heard(node,*,inverted=) make_calls(table,own,sources,heard_s)
    rehearsal(address,port)
  carp_detour.kernel.features: Feature Features(netfilter,size)
  carp_detour.kernel.forward_mark: forward_mark(netfilter)
  carp_detour.kernel.ip_rules: Copier Version(family,address,source_at,ttl_at,checksum_at,icmp,echo_request,echo_reply,errors)
    arrives_on_kind(kind) constant(value) copy_to(gateway,copier) forget(name) has_route(flags,*,exists=) has_tcp_flags(flags,*,any_of_them=)
    hashed(size,*,modulus,seed) is_confirmed() is_from_local() is_invalid() is_local(flags=) is_new_or_invalid() is_protocol(protocol)
    is_untranslated() jump(chain) load_port(offset,register=) remember(name,lasts_s,*,value_in=) set_meta(key) store(base,offset,size,*,checksum_at=,in_pseudo_header=)
  carp_detour.kernel.older_count: OlderCount(netfilter)
  carp_detour.kernel.probes: Neighbors() Pings() Reply(call,is_answered,claims)
  carp_detour.kernel.proxy: find_obstacle(netfilter)
  carp_detour.kernel.ring_rules: build(ring,uplink,claims=,copier=) listen(ring)
  carp_detour.kernel.segments: Segment(source,source_port,destination,destination_port,sequence=,acknowledged=) is_ours()
    send(size,segments,*,via=) untrack()
  carp_detour.kernel.slot_rules: Route(nodes,owners,by_address) add_chain(size,chain,route,copier=) add_gateway(node) begin(size)
    lead(size,chains)
  carp_detour.kernel.tickles: elements(netfilter,size,name) waiting_clients(netfilter,size) wake(size,tickles)
  carp_detour.kernel.translation_rules: build(frontends,node,forward_mark) encode_key(key) end_lease() renew()
  carp_detour.kernel.uplink: Uplink(indexes=,is_bridge=,is_strict=,picks_up=) address_changes() find_uplink(own,addresses)
    local_addresses() own_subnets(services)
  carp_detour.kernel.waiting_rules: build(size,addresses) doom(size,keys,lasts_s) key_of(connection) renew(size)
  carp_detour.loop: Loop(folder,parts,log,reset_after_s=)
  carp_detour.older: PassingBack(folder)
  carp_detour.part: Part(*args,**kwargs)
  carp_detour.plan.calls: Call(address,word,source=) Calls()
  carp_detour.plan.claims: Claims(connections=,master=) bit_of(address) decode_untrusted(data) encode(claims) of_addresses(connections,master)
  carp_detour.plan.hosts: Findings(states,isolated=,answers=,silences=,booted=) HostState Hosts(reset_after_s=) Questions(pings,neighbors)
  carp_detour.plan.report: HostReport()
  carp_detour.plan.ring: Ring(own,services,claimants=,lost=,awaited=,routed=,ports=,sources=,nodes=,neighbor=) cut_off(before,now)
    handover_warnings(view,verdicts,ring,held) ring_of(view,verdicts,size,*,is_last=)
  carp_detour.plan.slots: LeftOut Offer(address,frontends=,nodes=,has_affinity=,problem=) Share(nodes=,left_out=,problem=)
    offers_of(view) owners(nodes) share_out(offer,node,addresses,verdicts)
  carp_detour.plan.translation: Plan(translated=,skipped=,retried=,reset=,lost=) Planner() Target(frontend,address,port) stale_flows(translated,view)
  carp_detour.plan.verdicts: Answers(in_ring=,reached=,filtered=,other_networks=,claims=) Silences(missing=,overdue=,expired=,ended=)
    Trials(reached=,filtered=) Verdicts(alive=,dead=,certain=,returning=,answers=,silences=,booted=)
  carp_detour.plan.view: Endpoint(address,port,host,rank=) Frontend(service,address,protocol,port,endpoints,external=,sources=,obstacle=,policy_local=,has_affinity=)
    FrontendKey Host(name,addresses,ready=) Obstacle Rank Spread(addresses,nodes) Subnet(address,prefix_length) View(node,hosts=,frontends=,addresses=,problem=,spread=,subnets=)
    decode_untrusted(data,known=) encode(view) encode_frontend(frontend) packed(address) size_of(address)
  carp_detour.prober: Prober(on_change,reset_after_s=)
  carp_detour.resetter: Resetter(translator)
  carp_detour.spreader: Spreader()
  carp_detour.translator: Translator() connections_to(netfilter,targets,*,unless=)
  carp_operator.__main__: main
  carp_operator.api.conditions: Condition(type,status,reason,message) find_condition(status,kind) merge_conditions(before,now,*,generation,time)
    writable(text,longest=)
  carp_operator.api.crds: crds_yaml()
  carp_operator.api.errors: BadObject OperatorError
  carp_operator.api.group: CarpGroup(*,name,uid,generation,created,addresses,vhid=,config,problems=,notices=,node_selector=,priorities=,secret=,peer_mode=,hand_over_on_cordon=,rotate_key=,handover=,status=,made=,unreadable=)
    GroupStatus(*,vhid=,addresses=,master=,transitions=,raw=) HandoverRequest(*,id,to,at,was_new=,force=) MadeFor(*,pool,version,spec,annotations=,spread=,is_certain=)
    MasterRecord(*,node,since=) format_time(seconds,precision=) parse_time(text) read_addresses(texts) read_group(body) read_unreadable(body,why)
  carp_operator.api.group_schema: group_crd()
  carp_operator.api.names: address_label(address) key_ring_name(group)
  carp_operator.api.node: CarpNode(*,name,generation=,owner_uid=,roll_call=,spec_groups=,keys=,public_key=,links_down=,has_first_agent=,reported=,observed_generation=,problems=,sidecar_running=,interfaces=,gateways=,host_ports=,legacy_host_ports=,groups=,detour=,outdated_view=)
    DetourReport(*,reported=,reason=,problems=,avoided=,host_states=,unknown=,older_connections=,has_addresses=,spread=,handover_warnings=,probing=)
    GroupReport(*,name,version=,state=,since=,reason=,interface=,interface_state=,source=,demotion=,excluded=,demoted_by=,fitness=,missing_addresses=,master_source=,master_is_local=,authentication_failed=,conflicting_mac=,checks=,failing_checks=,http_statuses=,parked=,interface_mac=,services_without_pods=,unfenced=,warnings=,handover_id=,handover_refusal=,raw=)
    Interface(*,name,addresses,networks=,subnets=,vhids_in_use=) Node(*,name,uid=,labels=,address_labels=,ready=,cordoned=,maintenance=,addresses=,detected=)
    SealedKeys(version=,sealed=) SpreadReport(*,slots,reasons,problem) read_carp_node(body,before=) read_node(body)
  carp_operator.api.node_addresses: DetectedAddress(program,address) read_detected(annotations,internal_ips)
  carp_operator.api.node_schema: node_crd()
  carp_operator.api.old_spellings: entry_for_first_agent(entry) entry_of_today(entry) read_old_handover(text) spec_of_today(spec,metadata)
    without_prefix(address)
  carp_operator.api.outages: Outage(reason,message,service=) outage_of(service,outages) read_outages(status) read_unserved(service)
  carp_operator.api.pod: Endpoint(port,pod_uid,host) Pod(*,namespace,name,uid,version,is_ready=,is_marked=,opts_out=,is_ours=)
    ServicePort(namespace,service,address_type,port) read_endpoints(body) read_local_services(bodies) read_pod(body)
  carp_operator.api.pool: AddressRange(version,first,last) CarpPool(*,name,uid=,generation=,created=,ranges,auto_assign=,priority=,spreads=,namespaces=,services=,group=,status=)
    read_pool(body) read_range(text)
  carp_operator.api.pool_schema: pool_crd()
  carp_operator.api.reasons: ConditionType EventReason PoolReason Reason ServiceReason SpreadReason
  carp_operator.api.schema: Schema atomic_list(description,item,*,most,**more) boolean(description,**more) definition(kind,short,schema,columns)
    integer(description,lowest,highest,**more) items(description,item,*,most,**more) map_list(description,item,*,keys,most,**more)
    record(description,properties,*,required=,**more) rule(expression,message,**more) text(description,*,longest=,**more)
    time(description)
  carp_operator.api.selector: Selector(requirements=)
  carp_operator.api.service: Service(*,namespace,name,uid=,version=,is_load_balancer=,created=,labels=,load_balancer_class=,versions=,needs_all=,ports=,endpoint_port=,selector=,requests=,cilium_requests=,external_ips=,names_kubecarp=,pool=,metallb_pool=,unknown_annotation=,share=,wants_to_share=,spread=,addresses=,last_text=,is_foreign=,condition=,spread_condition=)
    last_addresses_text(addresses,*,waits) read_service(body)
  carp_operator.api.settings: read_config(name,spec)
  carp_operator.api.settings_schema: fields_of(table,reach) old_field(new)
  carp_operator.cli.arguments: complete_groups(context,_parameter,incomplete) complete_nodes(context,_parameter,incomplete)
  carp_operator.cli.balance: Move(group,to) command plan_moves(groups)
  carp_operator.cli.cluster: Cluster(api,namespace) Requests(*args,**kwargs)
  carp_operator.cli.combinations: of_calico(daemon_set,groups) of_cilium(settings,nodes,groups) of_host_endpoints(endpoints,groups)
    of_kube_proxy(files) of_nodes(nodes,groups,carp_nodes=)
  carp_operator.cli.completion: command complete(program,typed) main(argv=)
  carp_operator.cli.describe: command
  carp_operator.cli.detail: Detail(*,group,findings,events,rotation,nodes,services=,spread=) capture_command(group) detail_picture(detail,now)
  carp_operator.cli.doctor: command
  carp_operator.cli.documents: as_text(document,output) event_documents(events) group_document(group,findings,services) spread_documents(spread)
    status_document(verdict,snapshot)
  carp_operator.cli.drain: command
  carp_operator.cli.drain_plan: Drain(*,node,moves,stays,shares,outages=) LostShare(*,address,group,percent,note) Move(*,address,group,next,note)
    Stay(*,group,master,note) simulate(node,groups,snapshot)
  carp_operator.cli.findings: Finding(level,word,sentence) Level Verdict(*,groups,group_findings,node_findings,operator_findings,service_findings=,without_address=,not_spread=,pool_findings=,pod_findings=,unreported=,hidden=)
    judge(snapshot,now,names=) judge_pods(obstacles) worst(findings)
  carp_operator.cli.handover: command hand_over(session,before,to,timeout_s,*,no_wait,force=)
  carp_operator.cli.lookup: find_group(cluster,word) groups_for(word,groups,services,*,has_pools) look_up_group(cluster,word)
    service_named(word,services)
  carp_operator.cli.main: carp main(argv=,session=)
  carp_operator.cli.maintenance: command
  carp_operator.cli.pending_services: waits_for_anybody(service)
  carp_operator.cli.protections: Protection(state,reason=) Protections(*,new_connections,open_connections,behind_ingress,is_relevant)
    State find_protections(snapshot)
  carp_operator.cli.reassign: command
  carp_operator.cli.render: command
  carp_operator.cli.rotate_key: command
  carp_operator.cli.rotation_progress: Phase Rotation(*,signing,phase,nodes,waiting) read_rotation(group,carp_nodes)
  carp_operator.cli.session: Session(kubeconfig=,context=,namespace=,clock=,connected=,api_exit_code=) for_cluster(*,hidden=)
    output_option(*formats) timeout_option(timeout_s) wait_options(timeout_s)
  carp_operator.cli.snapshot: ConditionSeen(*,type,status,reason,message,since) EventSeen(*,time,reason,note,warning,about=)
    GroupSeen(*,name,created=,generation=,observed_generation=,addresses=,vhid=,interval=,mode=,dialect=,mac_address=,peer_mode=,preempts=,keeps_on_cordon=,secret=,health_checks=,checked_ports=,closes_host_ports=,pool=,master=,since=,interface=,successor=,transitions=,member_count=,ready_count=,members=,conditions=,status=)
    MemberSeen(*,node,state,ready,priority,demotion,interface,since,reason,message,fitness=,interface_mac=) OperatorSeen(*,holder,renewed,marks_pods=)
    Snapshot(*,groups,nodes,carp_nodes=,operator=,uninstalled=,services=,pools=,marks=,obstacles=) read_event(body) read_operator(lease)
    see_group(body)
  carp_operator.cli.static.configurations: Rendered(*,documents,configs,notes,key_files) StaticSettings(*,key_file,key_files,state_dir,metrics_address,probe_port)
    render_static(manifests,nodes,settings)
  carp_operator.cli.static.manifests: Document(path,body) Manifest(place,group,subnets) read_documents(paths,note) read_groups(documents,mac_address=)
  carp_operator.cli.static.node_list: StaticNode(*,name,addresses,labels=,virtual=) parse_node(text) read_node_documents(documents,virtual=)
  carp_operator.cli.static.pod: PodSettings(*,image,config_path,key_paths,state_dir,metrics_address,selinux=) static_pod(settings)
  carp_operator.cli.static.schema_check: check(schema,value) with_defaults(schema,value)
  carp_operator.cli.status: command
  carp_operator.cli.stuck_pods: Obstacle(workload,word,sentence) Workload(*,name,namespace,component,wanted,made,ready) find_obstacles(workload,pods,refusals)
    read_workload(body)
  carp_operator.cli.terminal: Rows(*headers,title=,caption=,width=,min_width=,box=,safe_box=,padding=,collapse_padding=,pad_edge=,expand=,show_header=,show_footer=,show_edge=,show_lines=,leading=,style=,row_styles=,header_style=,footer_style=,border_style=,title_style=,caption_style=,title_justify=,caption_justify=,highlight=)
    Screen(file=) Sentences(*headers,title=,caption=,width=,min_width=,box=,safe_box=,padding=,collapse_padding=,pad_edge=,expand=,show_header=,show_footer=,show_edge=,show_lines=,leading=,style=,row_styles=,header_style=,footer_style=,border_style=,title_style=,caption_style=,title_justify=,caption_justify=,highlight=)
    facts(pairs) prose(headers,cells) rows(headers,cells) sentences(pairs) styled(cell,style)
  carp_operator.cli.text: age(since,now) clean(text) count(number,thing,things=) listed(names) local_time(now) span(seconds)
    unknown(kind,name,known)
  carp_operator.cli.timeline: command
  carp_operator.cli.views: addresses(group,*,wide=) differences(before,now) group_line(group,findings) status_picture(verdict,snapshot,now,*,wide=)
  carp_operator.cli.waiting: Clock(*args,**kwargs) Patience(timeout_s,clock=)
  carp_operator.controller.cache: Cache(first_vhid=,last_vhid=) Kind Seen(kind,newest,versions,gone)
  carp_operator.controller.handlers: Memo(session,deliver)
  carp_operator.controller.jury: JuryWatch(api,changed)
  carp_operator.controller.marker: marking(api,metrics,*,enabled)
  carp_operator.controller.node_labels: NodeLabels(api,cache,*,enabled)
  carp_operator.controller.reconciler: Reconciler(api,cache,planner,metrics,namespace,identity,services=)
  carp_operator.controller.watch: WatchError Watches(api,cache,wake,relist,namespace,watched=,*,registry=) check_definitions(api,*,services=)
    learn(api,cache,namespace,*,services=) learn_api_servers(api,cache) relist(api,cache,namespace,*,services=)
  carp_operator.endpoints: serve(address,metrics,trouble,problem)
  carp_operator.kube.api: Api(kubeconfig=,context=) ApiError(status,reason,message) Json trusting(configuration)
  carp_operator.kube.bodies: carp_node_body(write,keys=) event_body(event,namespace,instance,now) group_body(write) pool_status_body(name,status)
    read_ring(body) read_secret(body) ring_body(group,ring,namespace) service_status_patch(write) spread_status_patch(write)
    status_body(name,status) unserved_status_patch(write)
  carp_operator.kube.kubeconfig: load_kubeconfig(paths,context,configuration)
  carp_operator.kube.lease: Lease(api,namespace,identity,*,marks_pods=)
  carp_operator.kube.paths: all_pods() api_servers() carp_group(name) carp_groups() carp_node(name) carp_nodes() carp_pool(name)
    carp_pools() config_maps() daemon_sets(namespace=) deployments(namespace=) endpoint_slices() events(namespace) gateway_classes()
    host_endpoints() ingress_classes() lease(namespace,name) leases(namespace) namespaces() nodes() pods(namespace) secret(namespace,name)
    secrets(namespace) service(namespace,name) services()
  carp_operator.kube.quick_api: QuickApi(server,session) open_quick_api(api)
  carp_operator.kube.sealing: seal(node,keys,known)
  carp_operator.kube.session: open_session(api,answered,received=)
  carp_operator.logs: configure(style,level)
  carp_operator.metrics: Metrics()
  carp_operator.plan.allocation: Claim(group,networks,running=) Running(vhid=,addresses=,networks=) Supply(order,in_use=)
    allocate(claims,node_addresses,supply,refused) supply_of(world)
  carp_operator.plan.avoided_hosts: Avoidance(since,first,has_rules=) find_avoided(nodes,carp_nodes) tell_avoided(nodes,before,now)
  carp_operator.plan.continuity: choose_members(world,group,candidates,present,balance) objection_to(world,group,membership)
    stand_ins(world,group,held) wanted_members(group) why_nobody_serves(world,group,membership) working_nodes(world)
  carp_operator.plan.decision: Decision(refusal,members,entries,ring,stored=) carry_on(world,group,refusal,membership,before,balance)
    decide(world,group,vhid,membership,before,make_key,balance,leader=)
  carp_operator.plan.entries: Entry demotion_of(group,node) entries_for(group,vhid,members,ring,nodes,before=) is_stamped(entry)
    refresh_entry(entry,demotion,owner,ring) refuse_invalid(group) source_address(group,interface,node) spelled_for(node,entries)
    with_addresses(entry,addresses) with_handover(entry,request,to) with_members(group,held,members,nodes)
  carp_operator.plan.events: Event(*,group=,uid,kind=,namespace=,reason,action,note,warning=,node=,when=) tell_complaints(group,before,now,time)
    tell_handover(group,before,now) tell_keys(group,before,now) tell_transitions(group,now,reports,outside=)
  carp_operator.plan.keys: NodeKeys(public_key=,keys=,rings=) keys_for(world,node,entries) next_ring(group,ring,source,*,known,settled,make)
    source_key(group,secrets,ring=)
  carp_operator.plan.marks: Choice(to_mark,needed) choose_pods(pods,endpoints,living_hosts,local_services) tell_marks(verdict,node_uid,marked,needed)
  carp_operator.plan.masters: Claims(*,said=,masters=,changed_at=,calls=,answered=) Masters(*,node=,rivals=,unresponsive=,external=,changing=,roll_calls=,again_in_s=,claims=)
    find_masters(reports,nodes,carp_nodes,now,before=) recall_claims(status)
  carp_operator.plan.membership: Membership(nodes=,refused=) runs_here(group,entry) select_members(group,world)
  carp_operator.plan.memory: GroupMemory(membership,claim,invalid,objection=,outcome=,decision=,entries=,status=,unconfirmed=,has_next_key_step=,masters=,has_deadline=,complaints=,refusals=,asked=,asked_master=,patience=)
    Memory() lacks_status(world,group,status)
  carp_operator.plan.networks: Place(interface,pattern,addresses,has_routes=,subnets=) carrier(place,interfaces) need_of_node_address(group)
    networks_of(place,interfaces) place_of(group) place_of_entry(entry)
  carp_operator.plan.node_labels: label_changes(groups,nodes)
  carp_operator.plan.planner: CarpNodeWrite(*,name,owner_uid,groups,roll_call=) Plan(*,rings=,carp_nodes=,statuses=,events=,again_in_s=)
    Planner(make_key,*,balanced=)
  carp_operator.plan.pool_status: pool_statuses(pools,assignments,layout,stored,unwritten,trial,time)
  carp_operator.plan.ranks: Balance() rank_members(group,nodes,priorities,*,before=,waiting=,balance=) shuffled(group,nodes)
  carp_operator.plan.rollout: has_rolled_out(status,generation) pool_obstacle(pool,ready,groups,unwritten,trial) reconciling(reason,message)
    stalled(reason,message) with_obstacle(before,conditions,obstacle,*,generation,time)
  carp_operator.plan.service_addresses: Assignment(addresses=,waiting=,remark=) Pools(pools,networks,reserved,made=,former=,has_reports=,_owners=,_usable=,of_hosts=,records=,host_ports=)
    Waiting(reason,message) assign(services,pools,namespaces,classes=)
  carp_operator.plan.service_exchanges: Move(service,leaves,wants) find_exchanges(moves,users)
  carp_operator.plan.service_groups: Layout(groups,targets) Place(pool,endpoint_port=) PlannedGroup(place,settings,objection=,is_behind=,addresses=)
    endpoint_port_of(group) new_name(pool,taken) place(wanted,made,world,subnets,trial)
  carp_operator.plan.service_ownership: own_addresses(world,groups,in_use) own_groups(world,needed)
  carp_operator.plan.service_pools: Pools(pools,networks,reserved,made=,former=,has_reports=,_owners=,_usable=,of_hosts=,records=,host_ports=)
    address_at(ranges,index)
  carp_operator.plan.service_records: Record(address,service,share=,kept_until=) Records(groups=,services=,now=) record_text(records,uid)
  carp_operator.plan.service_register: Register(pools,namespaces,others,everyone)
  carp_operator.plan.service_remarks: find_remark(register,service,addresses)
  carp_operator.plan.service_requests: Waiting(reason,message) read_requests(service) run_reassign(service) with_foreign_requests(service,pools)
  carp_operator.plan.service_search: Search(register)
  carp_operator.plan.service_sharing: can_share(one,other) common_port(one,other) may_stay_together(one,other) why_not_shared(one,other)
  carp_operator.plan.service_statuses: ServiceWrite(*,service,addresses,condition,last_text=) release(service) status_write(service,assignment,running,refused,time)
  carp_operator.plan.service_trial: Trial(world,subnets) accepted_condition(group) settings_of(group)
  carp_operator.plan.services: GroupWrite(*,name,pool,spec,spread=,annotations=,version=) ServicePlan(*,groups=,empty_groups=,services=,spread=,unserved=,pools=,events=,again_in_s=)
    ServicePlanner(*,classless=) ServiceWrite(*,service,addresses,condition,last_text=)
  carp_operator.plan.shares: Share(node,percent=,reason=,message=) Sharing(reason,message,shares=) sharing_of(address,group,status,carp_nodes)
  carp_operator.plan.silences: Jury(ready,votes) Silences() Verdict(host,votes) Vote(voter,host,since) votes_of(node)
  carp_operator.plan.spread_conditions: SpreadConditions() SpreadWrite(service,condition)
  carp_operator.plan.spread_nodes: spread_status(group,decision,demotions,master,nodes)
  carp_operator.plan.spread_wishes: Wishes(ours,places,pools,made)
  carp_operator.plan.status: Complaint StatusInput(*,group,decision,reports,masters,nodes,carp_nodes,altered) build_status(given,time,outages=)
    complaints_of(given) outages_of(given)
  carp_operator.plan.stored: Altered(sent,stored,again=) compare(sent,stored)
  carp_operator.plan.subnets: Subnets(nodes)
  carp_operator.plan.successor: successor(waiting,mode=,dialect=,fitness=)
  carp_operator.plan.unserved: Patience() find_outages(group,ready,master,reports,unready) fitness_of(group,report) unserved_condition(outages)
  carp_operator.plan.unserved_conditions: UnservedWrite(service,condition) plan_unserved(world,written,running,time)
  carp_operator.plan.world: Changes(groups=,reports=,statuses=,nodes=,written=,services=) KeyRing(*,sign,keys,rotated_for=,owner=,version=)
    Member(*,node,advskew=,demotion=,interface=) Refusal(reason,message) World(groups=,terminating=,nodes=,carp_nodes=,rings=,secrets=,unreadable_nodes=,altered_entries=,altered_statuses=,services=,namespaces=,pools=,api_servers=,first_vhid=,last_vhid=,unserved=)
    key_number(name)
  carp_operator.program: Settings(*,namespace,first_vhid=,last_vhid=,metrics_address=,leader_election=,services=,classless=,node_labels=,mark_pods=)
    run(settings,api)
  carp_operator.scripts: carp_operator() kubectl_carp() kubectl_complete_carp()
  carp_operator.user_yaml: read_yaml(path,loader=)
  carp_sidecar.__main__: main()
  carp_sidecar.breaker: Breaker(loop,group,changed) contained(method)
  carp_sidecar.bsd.command: convert(texts,*,joins=,kubernetes=,folder=) import_bsd(texts,arguments)
  carp_sidecar.bsd.documents: Documents(text,secrets) for_host(members,host,*,joins,folder) for_kubernetes(members,host)
  carp_sidecar.bsd.firewall: read_firewall(file,text,host)
  carp_sidecar.bsd.formats: Format read_host(texts) recognize(text)
  carp_sidecar.bsd.host: Host() System Unreadable(place,message) Vhid(line,system,interface=,numbers=,addresses=,password=,password_file=,peers=,preempts=,lines=,is_left_out=)
    read_address(text)
  carp_sidecar.bsd.ifconfig: Call(options=,address=,has_bare_mask=,strange=) apply(call,line,vhid,host) parse(words)
  carp_sidecar.bsd.interface_file: read_calls(interface,lines,system,host) read_interface_file(file,text,host)
  carp_sidecar.bsd.rc_conf: read_rc_conf(variables,host)
  carp_sidecar.bsd.shell: Command(line,words) Variable(line,value,is_conditional=) read_script(file,text,variables,replaced)
    split(line,text)
  carp_sidecar.bsd.translation: Member(source,name,addresses,advskew,advbase,preempts,password,sync_group=) translate(host)
  carp_sidecar.bsd.ucarp: read_command(command,host) read_debian(file,text,host) read_rc_variables(variables,host) read_vip_file(file,variables,host)
  carp_sidecar.bsd.xml_tree: Element(tag,line,children=,pieces=) read_xml(file,text,sections)
  carp_sidecar.calico: Signpost(netlink,store,owner,groups) found_before_the_node(links,index) mac_obstacle(state,sysctls)
  carp_sidecar.carriers: Carriers(loop,judge_again) Verdict(may_serve,is_connected)
  carp_sidecar.check.access: first_closed(path,access,sandbox) hidden_on_the_way(path,sandbox) why_closed(path,access,sandbox)
    why_unusable(file,access,sandbox,*,better_place)
  carp_sidecar.check.addresses: doubtful_addresses(groups,links) read_links()
  carp_sidecar.check.command: check(path,*,as_json)
  carp_sidecar.check.programs: program_obstacles(config,sandbox)
  carp_sidecar.check.service: start_obstacles(config,files,sandbox) unit_notes(config,unit)
  carp_sidecar.check.unit: Unit(sandbox,configuration,is_stopped,reloads_at_default_socket) installed_unit()
  carp_sidecar.cli: build_parser(command=) main(argv=,guardian=)
  carp_sidecar.concerns: Concerns(groups)
  carp_sidecar.config_file: load(path,*,on_key_file=) load_from_agent(path,running=,*,allow_exec=)
  carp_sidecar.console.client: Client(path) CommandFailed act(arguments) handover(arguments) reload(arguments) status(arguments)
    watch(arguments)
  carp_sidecar.console.completion: script(shell,program,parsers)
  carp_sidecar.console.connection: Connection(path,send_s,max_line_bytes)
  carp_sidecar.console.control: BadRequest Callback ControlSocket(path,daemon,*,group=,ready=) ControlSocketError Daemon(*args,**kwargs)
    Request(command,group=,to=,amount=,force=) StatusSource(*args,**kwargs) groups_in_steps(source,names) parse_request_untrusted(line)
  carp_sidecar.console.endpoints: Endpoints(address,daemon,measurements,*,bind_retry_s=) LoopHangs ServedDaemon(*args,**kwargs)
    parse_address(text)
  carp_sidecar.console.metrics: render(status,measurements,accept=)
  carp_sidecar.console.side_effects: side_effects(config,interface,neighbors=)
  carp_sidecar.console.tables: clean(text) cut(line,width) format_duration(seconds) format_interval(seconds) format_table(headers,rows,*,paint=)
  carp_sidecar.console.timeline: timeline(arguments)
  carp_sidecar.console.views: change_line(change) check_table(groups,interfaces,missing=) expected_side_effects(groups) group_detail(status,group)
    paint_status(header,cell) status_table(status,*,wide=,paint=) vhid_list(users) vhids_of_others(status)
  carp_sidecar.console.webserver: Page(status,body,content_type=) WebServer(host,port,page,*,dual_stack=,rationed=) listen_when_possible(host,port,page,*,retry_s,stop,complain,rationed=)
  carp_sidecar.daemon: Daemon(path,config,state_dir,guardian,*,problems=,agent_group=,allow_exec=)
  carp_sidecar.daemon.concerns: Concerns(groups)
  carp_sidecar.daemon.config_file: load(path,*,on_key_file=) load_from_agent(path,running=,*,allow_exec=)
  carp_sidecar.daemon.daemon: Daemon(path,config,state_dir,guardian,*,problems=,agent_group=,allow_exec=)
  carp_sidecar.daemon.departure: Departure(config_path)
  carp_sidecar.daemon.host_changes: HostChanges(services,runners,open_interfaces,report)
  carp_sidecar.daemon.listeners: Listeners(services)
  carp_sidecar.daemon.process: run(path,agent_group=,guardian=,*,allow_exec=)
  carp_sidecar.daemon.status: fence_status(config,fence_problem) group_status(runner,snapshot,now,problems=) interface_status(snapshot,link)
    interfaces(snapshot) sorted_interfaces(entries) vhids_in_use(opened,snapshot,now)
  carp_sidecar.daemon.sync_groups: SyncGroups(loop,idle_queue,runners)
  carp_sidecar.demo.command: demo(*,simulate)
  carp_sidecar.demo.picture: paint(line,columns,*,colour) picture(story,columns=)
  carp_sidecar.demo.real.client: pinging(story,namespace)
  carp_sidecar.demo.real.host: Host(name,address,folder,key_file)
  carp_sidecar.demo.real.namespace: Namespace(name,holder=) NamespaceError enter_user_namespace() leave_network() wait_until(probe,timeout_s,what,every_s=)
  carp_sidecar.demo.real.stage: real_stage()
  carp_sidecar.demo.scenes: Scene(title,act,goal_ms,masters,restart=) SceneFailed Stage(story) Unavailable new_story(clock=,*,simulated=)
  carp_sidecar.demo.screen: Audience(*args,**kwargs) Lines(out) Screen(out,*,colour) audience(out) wants_colour(out)
  carp_sidecar.demo.simulated.host: Host(number,address,config,dice,identity,version=,engine=,ownership=,kernel=,alive=,stalled=,holds=,announced_at=,timer=,spoke_at=,waiting=,effects=,sent_at=,outbox=,pending=)
    Kernel Violation
  carp_sidecar.demo.simulated.network: Network(dice,weather=,cut=,recorded=) Weather(loss=,duplication=,reordering=,delay_s=,jitter_s=,reorder_s=)
    address_of(number) origin_of(number,**fields)
  carp_sidecar.demo.simulated.stage: SimulatedStage(clock=,pause=)
  carp_sidecar.demo.simulated.world: World(configs,seed=,weather=)
  carp_sidecar.demo.story: Event(at_s,who,what) HostLine(name,address,state=,trouble=) Outcome(outage_ms,lost,remark=) Story(target,titles,hosts,simulated=,clock=,step=,answering=,outcomes=,events=,strip=,probes=,_cell_from=)
  carp_sidecar.device: Device(group,services,breaker) apply_settings(netlink,device)
  carp_sidecar.doctor.command: doctor(arguments)
  carp_sidecar.doctor.diagnosis: Kind Report(mac,name,source,mtu,announces=,owner=,has_address=,clock_s=,spanning_tree=,vhid_users=,received=,vhids_in_use=)
    diagnose(reports,address=,vhid=)
  carp_sidecar.doctor.exchange: ask_interface(name,what) exchange(interface,source,address,vhid,*,wait_s,test_s)
  carp_sidecar.event_text: describe_change(change) describe_reason(reason)
  carp_sidecar.fence: Fence(loop,owner,on_change)
  carp_sidecar.group: GroupRunner(config,identity,services,demotions)
  carp_sidecar.group.addresses: Addresses(group,wire,lease)
  carp_sidecar.group.breaker: Breaker(loop,group,changed) contained(method)
  carp_sidecar.group.carriers: Carriers(loop,judge_again) Verdict(may_serve,is_connected)
  carp_sidecar.group.device: Device(group,services,breaker) apply_settings(netlink,device)
  carp_sidecar.group.health: CheckState(check,before) HealthChecker(links,on_change,on_standing,*,spread=) OnChange
  carp_sidecar.group.health_http: Answer(passing) request(action) server_name(action)
  carp_sidecar.group.hooks: HookRunner(*,timeout_s=,on_process=)
  carp_sidecar.group.lease: Lease(group)
  carp_sidecar.group.mac_choice: MacChoice(loop,changed)
  carp_sidecar.group.mismatches: Mismatches(group)
  carp_sidecar.group.objections: Objections(group,wire)
  carp_sidecar.group.parking: Parking(group)
  carp_sidecar.group.placement: Placement(group,wire,addresses,objections)
  carp_sidecar.group.reports: Reports(group)
  carp_sidecar.group.route_keeper: RouteKeeper(group,services,breaker)
  carp_sidecar.group.route_watch: RouteWatch(group,changed)
  carp_sidecar.group.runner: GroupRunner(config,identity,services,demotions)
  carp_sidecar.group.state: GroupState(*,services,engine,ownership,breaker,process,config,wanted=,plan=,statistics=)
  carp_sidecar.group.statistics: Sighting(host,since,seen_at) Statistics(sent=,received=,rejected=,transitions=,split_brains=,address_conflicts=,wrong_key=,other_owner=)
  carp_sidecar.group.subnet: lost_subnet(config,own,usual) own_networks(config,links,link) usual_subnets(config,own,remembered,*,ran_without)
  carp_sidecar.group.succession: Succession(group)
  carp_sidecar.group.wanted: Host(links,sysctls,owner,taken=,lacks_route=,last_subnets=,former_port=,has_lost_default_route=)
    OwnAddress(reason,address,advert_link) Wanted(*,link,advert_link,network,device,routes,silent,sources,needs_route,is_router,demotion,obstacles,notes,subnets=,lost_subnet=,spares=,mac_obstacle=,copies=)
    mac_clash(config,links,link) wanted_state(config,host,former=) without(config,taken)
  carp_sidecar.group.wire: Wire(group,member)
  carp_sidecar.guardian: Cleanup(interface,advert_interface,bow_outs,handover,addresses,drop,rest) Connection(lifeline,orders)
    Orders() close_early(opened) supervise()
  carp_sidecar.guardian.link: GuardianLink(loop,connection)
  carp_sidecar.guardian.supervisor: Cleanup(interface,advert_interface,bow_outs,handover,addresses,drop,rest) Connection(lifeline,orders)
    Orders() close_early(opened) supervise()
  carp_sidecar.guardian_link: GuardianLink(loop,connection)
  carp_sidecar.health: CheckState(check,before) HealthChecker(links,on_change,on_standing,*,spread=) OnChange
  carp_sidecar.hooks: HookRunner(*,timeout_s=,on_process=)
  carp_sidecar.host.calico: Signpost(netlink,store,owner,groups) found_before_the_node(links,index) mac_obstacle(state,sysctls)
  carp_sidecar.host.fence: Fence(loop,owner,on_change)
  carp_sidecar.host.host_ports: HostPorts()
  carp_sidecar.host.host_services: HostServices(loop,started,timers,idle_queue,netlink,guardian,fence,measurements,rejected,arp_sysctls,state_dir,store,open_interface,close_interface,is_used,report,identity_changed,sync,servers=)
  carp_sidecar.host.interface: Interface(loop,link,responder,own_addresses,on_gone) Member(*args,**kwargs)
  carp_sidecar.host.route_record: RouteRecord(loop,path,thread)
  carp_sidecar.host.servers: Servers(own_ports=,survey=) udp_ports(table)
  carp_sidecar.host.state_file: State(sender_id,epoch,demotions=,virtual_macs=,old_metrics_port=,calico=,subnets=,parked=)
    StateDir(path) StateDirInUse StateStore(loop,state_dir,config)
  carp_sidecar.host.vhid_users: VhidUser(vhid,protocol,source,has_virtual_mac,seen_at,destination,packet) VhidUsers()
  carp_sidecar.host_changes: HostChanges(services,runners,open_interfaces,report)
  carp_sidecar.host_services: HostServices(loop,started,timers,idle_queue,netlink,guardian,fence,measurements,rejected,arp_sysctls,state_dir,store,open_interface,close_interface,is_used,report,identity_changed,sync,servers=)
  carp_sidecar.importer.command: import_files(arguments)
  carp_sidecar.importer.lines: Line(file,number,text)
  carp_sidecar.importer.output: write_configuration(text,output) write_list(left,remarks) write_secret(path,content)
  carp_sidecar.importer.toml: Group(document,comments=) write_groups(groups)
  carp_sidecar.interface: Interface(loop,link,responder,own_addresses,on_gone) Member(*args,**kwargs)
  carp_sidecar.keepalived.checks: Check(document,weight,is_tracked=) read_process(block,report) read_script(block,report)
  carp_sidecar.keepalived.command: NoInstance(file) convert(file,text,*,host,read_files) import_keepalived(arguments) import_text(text,arguments)
  carp_sidecar.keepalived.completion: complete(instance)
  carp_sidecar.keepalived.differences: explain(keyword) is_unneeded(keyword,value)
  carp_sidecar.keepalived.expansion: Line(file,number,text) NotKeepalived(place,message) ReadFiles expand(file,text,*,host,read_files,unread)
  carp_sidecar.keepalived.groups: Group(document,comments=) Maker(instances)
  carp_sidecar.keepalived.instance: Instance(name,line,report,checks,lines=,sync_group=,is_first_member=,interface=,vhid=,priority=,starts_as_master=,is_strict=,has_ah=,version=,family=,interval_s=,preempts=,preemption_delay_s=,has_virtual_mac=,virtual_mac_device=,tracks_carrier=,accepts=,source=,peers=,has_addresses=,addresses=,routes=,rules=,tracks=,needed_links=,notifies=,health_checks=,commands=)
    Track(line,keyword,check,weight) link_track(line,interface,weight=)
  carp_sidecar.keepalived.report: Report()
  carp_sidecar.keepalived.scripts: action(words) check_user(name) command(statement,report) hook(commands) process_runs(name)
  carp_sidecar.keepalived.statements: Statement(line,words=,text=,block=) parse(lines)
  carp_sidecar.keepalived.toml: write_groups(groups)
  carp_sidecar.keepalived.tracking: apply_tracks(instance,shared,*,allows_weights)
  carp_sidecar.keepalived.translation: translate(statements,report)
  carp_sidecar.keepalived.values: Address(value,interface,options) demotion(weight) integer(text,lowest,highest) interface(name)
    number(text,lowest,highest) read_address(words,default_interface) read_peer(text) read_route(words) read_rule(words) seconds(text,lowest,highest)
    weight(words,default=)
  carp_sidecar.kernel.address_plan: AddressPlan(*,parent,device,device_name,mac,addresses,take,renew,keep,routes,drop,down,fenced)
    Missing(reason) Sweep(addresses,unused,up,notes,parents,kept) choose_advert_interface(snapshot,group,link,current=) choose_interface(snapshot,group,current=)
    find_device(group,parent,snapshot,own) has_moved(snapshot,link,group,network,spares=) held(snapshot,plan) moves(snapshot,link,former,group)
    others_in_subnet(snapshot,links,group,holder) own_source(snapshot,index,family,vips=) own_subnets(snapshot,link,families=)
    parked_removals(snapshot,state_dir,group,parent) plan_addresses(group,parent,snapshot,mark) refusal(plan,errnos) routes_of(group,device,parent,snapshot)
    subnet_of(snapshot,link,group) sweep(snapshot,state_dir,wanted,was_fenced=,parked=)
  carp_sidecar.kernel.arp_sysctls: ArpSysctls(snapshot)
  carp_sidecar.kernel.bound_sockets: BoundSocket(interface,protocol,address,port) bound_sockets()
  carp_sidecar.kernel.conntrack: Connection(original,reply,status,tcp_state,identity) Direction(protocol,source,source_port,destination,destination_port)
    connections(netfilter,*,status=,mask=,hints=) forget(netfilter,unwanted)
  carp_sidecar.kernel.host_ports: HostPort(protocol,port,is_legacy) read_host_ports()
  carp_sidecar.kernel.links: Address(*,index,address,prefix,family,flags=,protocol=,has_peer=) Change(kind,index,link,address=,former=)
    ChangeKind Link(*,index,name,mac,up,running,kind=,alias=,parent=,port_of=,is_switch_port=,vrf=,mtu=,arp_ignore=,arp_announce=)
    Links(_links=,_by_name=,_addresses=,_host_addresses=,_cards=,_by_mac=,_subnets=)
  carp_sidecar.kernel.macvlan: ArpSettings(ignore,announce) DeviceAlias(owner,group,before) device_name(vhid,parent) interface_of(device)
    is_ours(link) make(routes,parent,name,mac,alias) make_signpost(index,parent,alias,routes) owner(state_dir) remove(index,routes)
    remove_marked(index,alias,routes) set_down(index,routes,*,unless=)
  carp_sidecar.kernel.main_routes: default_gateway(interface) default_interfaces() destinations_over(index,version) lacks_ipv4_route(interface)
  carp_sidecar.kernel.netfilter: Netfilter(protocol=) attributes(data,*,header_size=,strict=)
  carp_sidecar.kernel.netlink: Netlink(loop,on_change=) NetlinkFailed Task
  carp_sidecar.kernel.nft: FencedGroup(number,device,addresses,lease_ms,closed=,reply_mark=) Tables(owner) errnos(data)
  carp_sidecar.kernel.nft_encoding: Table(family,name) Type(code,size) attribute(kind,content) ct(key,register=,*,original=)
    element(key,value=,*,chain=,lasts_ms=) expression(name,*attributes) goto(chain) lookup(name,*,into=,inverted=) masked(load,mask,flip=)
    match(load,data,comparison=) message(kind,flags,family,*attributes,subsystem=) meta(key,register=) nested(kind,*parts)
    number(kind,value) payload(base,offset,size,register=) registers(*types) text(kind,value) transaction(messages) verdict(code,chain=)
  carp_sidecar.kernel.nft_portmap: Chain(family,table,name) Exemptions(name)
  carp_sidecar.kernel.reports: address_of(message) destination_of(message) kind_of(message) link_of(message) settings_index_of(message)
    split(datagram)
  carp_sidecar.kernel.requests: Sysctl acknowledgements(data) encode_address_add(index,address,lifetime_s=) encode_address_del(index,address)
    encode_device_sysctls(index,settings) encode_link_down(index) encode_link_mtu(index,mtu) encode_link_up(index) encode_tentative_add(index,address,lifetime_s)
    encode_tentative_del(index,address) numbered(requests) remaining_errno(request,error)
  carp_sidecar.kernel.route_requests: RoutePlan(add=,drop=,names=,missing=) plan_routes(group,device,parent,snapshot,own)
    reply_table(group,parent)
  carp_sidecar.kernel.rule_sets: Nftables() RuleSet(title,versions,incoming=,outgoing=) legacy_iptables() patterns_of(name)
    policy_rules()
  carp_sidecar.kernel.socket_options: attach(target,program) doctor_filter(port) drop_all() frame_filter(mac,addresses) kernel_change_filter(*lifetimes_s)
    reply_filter(mac) tunnel_filter() widen(target,*,receive=,send=)
  carp_sidecar.kernel.survey: Survey()
  carp_sidecar.kernel.sysctls: Sysctls read_sysctl(path)
  carp_sidecar.listeners: Listeners(services)
  carp_sidecar.logs: Logs(stream,*,program=) RejectedPackets(logger,*,clock=) configure(log_format,level,*,stream=) iso_time(at=)
    log_change(logger,change) log_event(logger,level,sentence,/,**fields)
  carp_sidecar.mac_choice: MacChoice(loop,changed)
  carp_sidecar.measurements: Histogram(bounds) Measurements(loop_lateness=,takeover=,steps=) Step
  carp_sidecar.old_names: current_fence_name(active_fence) with_old_fields(status)
  carp_sidecar.packets.announce: Announcer(loop,timers,send)
  carp_sidecar.packets.frames: AdvertHeader(source_mac,source) ArpObjection(address,mac) ArpReply(address,mac) ArpRequest(address,mac)
    NeighborAdvert(address,mac) ReceivedAdvert(source,destination,ttl,payload,mac) arp_request(sender_mac,sender,target,destination_mac=)
    decode_frame_untrusted(frame) frame_of_tunnel(packet) gratuitous_arp_reply(mac,address) gratuitous_arp_request(mac,address)
    ipv4_frame(macs,source,destination,protocol,payload) mac_from_bytes(mac) mac_to_bytes(mac) neighbor_solicitation(sender_mac,sender,target,destination_mac=)
    unsolicited_neighbor_advert(mac,address,*,router,sender_mac=)
  carp_sidecar.packets.mac_test: find_obstacle(interface,own,responder)
  carp_sidecar.packets.names: look_up(host)
  carp_sidecar.packets.ping: ping(host,interface=)
  carp_sidecar.packets.probe: Prober(loop,sockets,port,on_answer) Responder(loop,port)
  carp_sidecar.packets.sockets: CannotListen PacketSockets(name,index,mac) check_room(name,others) join_solicited_nodes(name,index,addresses)
  carp_sidecar.packets.templates: FrameTemplates(sources,announcements,is_router,_as_master,_as_backup) forwards_ipv6(plan,link)
    make_templates(config,plan,link,advert_link,snapshot) question_templates(config,advert_link,snapshot)
  carp_sidecar.permissions: CannotShare give_to_group(path,group) share_folder(folder,group,mode)
  carp_sidecar.process: run(path,agent_group=,guardian=,*,allow_exec=)
  carp_sidecar.route_keeper: RouteKeeper(group,services,breaker)
  carp_sidecar.route_record: RouteRecord(loop,path,thread)
  carp_sidecar.runtime.event_text: describe_change(change) describe_reason(reason)
  carp_sidecar.runtime.logs: RejectedPackets(logger,*,clock=) configure(log_format,level,*,stream=) iso_time(at=) log_change(logger,change)
  carp_sidecar.runtime.measurements: Histogram(bounds) Measurements(loop_lateness=,takeover=,steps=) Step
  carp_sidecar.runtime.old_names: current_fence_name(active_fence) with_old_fields(status)
  carp_sidecar.runtime.permissions: CannotShare give_to_group(path,group) share_folder(folder,group,mode)
  carp_sidecar.runtime.sandbox: Sandbox(hidden,read_only,obeys_permissions,working_folder=,search_path=,writable=,made=,required=)
    folder_around(path,folders) paths_in(words) read_sandbox(properties)
  carp_sidecar.runtime.subprocesses: Outcome(exit_code,last_line,problem) run_program(argv,*,timeout_s,environment=,on_start=)
  carp_sidecar.runtime.timers: IdleQueue(loop) Owner(*args,**kwargs) Timers(loop,is_kernel_behind=) Urgency in_slices(loop,function,*arguments)
    new_loop()
  carp_sidecar.state_file: State(sender_id,epoch,demotions=,virtual_macs=,old_metrics_port=,calico=,subnets=,parked=) StateDir(path)
    StateDirInUse StateStore(loop,state_dir,config)
  carp_sidecar.statistics: Sighting(host,since,seen_at) Statistics(sent=,received=,rejected=,transitions=,split_brains=,address_conflicts=,wrong_key=,other_owner=)
  carp_sidecar.status: fence_status(config,fence_problem) group_status(runner,snapshot,now,problems=) interface_status(snapshot,link)
    interfaces(snapshot) sorted_interfaces(entries) vhids_in_use(opened,snapshot,now)
  carp_sidecar.subprocesses: Outcome(exit_code,last_line,problem) run_program(argv,*,timeout_s,environment=,on_start=)
  carp_sidecar.sync_groups: SyncGroups(loop,idle_queue,runners)
  carp_sidecar.timers: IdleQueue(loop) Owner(*args,**kwargs) Timers(loop,is_kernel_behind=) Urgency in_slices(loop,function,*arguments)
    new_loop()
  carp_sidecar.vhid_users: VhidUser(vhid,protocol,source,has_virtual_mac,seen_at,destination,packet) VhidUsers()
members:
  carp_agent.agent.Agent: found(self,node) missing(self) reached(self) run(self) serve(self,endpoints) stats stop(self)
  carp_agent.agent.Options: config control_socket daemon_set detour_always_probe detour_cluster_ips detour_folder gone_after_s
    server settings
  carp_agent.backoff.Backoff: next_s(self,*,longest_s=) reset(self)
  carp_agent.carpnode.CarpNode: generation groups name spec status uid version
  carp_agent.carpnode.Event: bookmark expired node version
  carp_agent.collection.Collection: delay once(self) problem run(self,ended) summaries(self)
  carp_agent.configurator.Configurator: apply(self,node,running) key_chain
  carp_agent.configurator.Outcome: problems refused reloaded
  carp_agent.departure.Departure: announce(self) report(self) withdraw(self)
  carp_agent.detour_status.DetourStatus: end(self) look(self,now) run(self)
  carp_agent.document.Settings: control_socket metrics_address node node_ip probe_port
  carp_agent.endpoints.Endpoints: bound run(self)
  carp_agent.endpoints.Stats: applies beat connected contact detour reports view_is_outdated
  carp_agent.errors.ApiError: retry_after_s status unreachable
  carp_agent.errors.SidecarRefused: problems
  carp_agent.errors.TooLong: retry_after_s status unreachable
  carp_agent.gateways.Gateways: addresses problem refresh(self)
  carp_agent.handovers.Handovers: done(self,request,refusal) learn_untrusted(self,node) next_untrusted(self,node,running,now)
    results
  carp_agent.handovers.Request: force group id to
  carp_agent.inbox.Inbox: put(self,kind,value=) take(self,timeout_s)
  carp_agent.inbox.Worker: busy do(self,kind,job) end(self) start(self)
  carp_agent.kubeapi.Connection: close(self) request(self,method,path,body=,*,media_type=,accept=) stream(self,path,*,silence_s)
  carp_agent.kubeapi.Contact: counts(self) last note(self,verb,status,why=)
  carp_agent.kubeapi.Server: context(self) host host_header port prefix token(self)
  carp_agent.list_watch.ListWatch: once(self)
  carp_agent.logs.JsonFormatter: format(self,record)
  carp_agent.logs.Log: crash(self,what,error) debug(self,sentence,**fields) error(self,sentence,**fields) flush(self) info(self,sentence,**fields)
    warning(self,sentence,**fields)
  carp_agent.logs.Logs: close(self) emit(self,record) flush(self) rest(self)
  carp_agent.poll_schedule.PollSchedule: answered(self,now,took_s) ask_by(self,due) changed(self,now) wait_s(self,now)
  carp_agent.poll_schedule.RateLimiter: take(self,now)
  carp_agent.report.StatusInput: agent_version document gateways generation handovers outdated_view problems public_key time
    without_pods
  carp_agent.reporter.Report: name status uid
  carp_agent.reporter.Reporter: absent config detour document due ended(self,report,error,now) found(self,node) gateways groups
    has_new_verdict hurry(self) next_untrusted(self,rollout,handovers,public_key,time,now) receive_detour(self,status) receive_untrusted(self,document)
    settled started view
  carp_agent.rollout.Attempt: due failed(self,now,*,longest_s=) reset(self)
  carp_agent.rollout.Rollout: begin(self,started,now) ended(self,outcome,node,now) found(self,node) hurry(self) missing(self,now)
    next_at(self,now) node problems running_generation(self,config) wanted(self,now)
  carp_agent.sealed_keys.KeyChain: forget(self) open_untrusted(self,node) public_key
  carp_agent.services.Service: addresses assigned has_affinity ports
  carp_agent.services.Slice: own_zone pods ports service
  carp_agent.sidecar.Control: ask(self,timeout_s=,**fields) read(self,timeout_s) send(self,**fields)
  carp_agent.sidecar.Follower: end(self) once(self) run(self)
  carp_agent.view_file.ViewFile: end(self) follow(self,own_groups) start(self)
  carp_agent.view_file.ViewNews: outdated without_pods
  carp_agent.watcher.Listener: found(self,node) missing(self) reached(self)
  carp_agent.watcher.Watcher: end(self) hurry(self) once(self) run(self)
  carp_common.backoff.Backoff: next_s(self,*,longest_s=) reset(self)
  carp_common.control_connection.Connection: ask(self,timeout_s=,**fields) read(self,timeout_s) send(self,**fields)
  carp_common.detour_view.Endpoint: address host port rank
  carp_common.detour_view.Frontend: address endpoints external has_affinity key obstacle policy_local port protocol service
    sources
  carp_common.detour_view.Host: addresses name ready
  carp_common.detour_view.Obstacle: NO_OTHER_POD POLICY_LOCAL PROTOCOL SESSION_AFFINITY SHARED_PORT TOO_LARGE UNKNOWN_ZONE
  carp_common.detour_view.Rank: READY SAME_NODE SAME_ZONE TERMINATING
  carp_common.detour_view.Spread: addresses nodes
  carp_common.detour_view.Subnet: address has(self,other) prefix_length
  carp_common.detour_view.View: addresses frontends hosts node node_addresses(self,size) pods_on(self,host) problem sizes(self)
    sources(self) spread subnets
  carp_common.inbox.Inbox: put(self,kind,value=) take(self,timeout_s)
  carp_common.inbox.Worker: busy do(self,kind,job) end(self) start(self)
  carp_common.kernel.conntrack.Connection: identity original reply status tcp_state
  carp_common.kernel.conntrack.Direction: destination destination_port protocol source source_port
  carp_common.kernel.netfilter.Netfilter: ask(self,request) close(self) commit(self,messages) dump(self,request,*,skip=) finds(self,request)
  carp_common.kernel.netlink.Message: body errno flags kind sequence
  carp_common.kernel.nft_encoding.Table: base_chain(self,name,hook,priority,*,kind=,device=) chain(self,name) create(self)
    elements(self,name,elements) family find(self) find_chain(self,name) flush_chain(self,name) flush_rules(self) flush_set(self,name)
    list_elements(self,name) name remove(self) remove_chain(self,name) rule(self,chain,*expressions) set(self,name,key,value=,*,flags=,size=)
  carp_common.kernel.nft_encoding.Type: code size then(self,other)
  carp_common.logs.JsonFormatter: format(self,record)
  carp_common.logs.Log: crash(self,what,error) debug(self,sentence,**fields) error(self,sentence,**fields) flush(self) info(self,sentence,**fields)
    warning(self,sentence,**fields)
  carp_common.logs.Logs: close(self) emit(self,record) flush(self) rest(self)
  carp_common.timeline.Failover: began group master moments reason states
  carp_common.timeline.Moment: after_s member state text
  carp_common.user_files.BadFile: problems sentence
  carp_common.user_files.UnreadableFile: problems sentence
  carp_common.webserver.Page: body content_type status
  carp_common.webserver.WebServer: bound close(self) run(self,stop)
  carp_detour.kernel.features.Feature: DUP FIB HASH REJECT TEE
  carp_detour.kernel.features.Features: copier(self) explain(self,error,*needed)
  carp_detour.kernel.ip_rules.Copier: DUP TEE
  carp_detour.kernel.ip_rules.Version: address checksum_at destination(self) echo_reply echo_request errors family frontend(self)
    has_ttl(self,ttl,comparison=) icmp is_icmp(self,kind) set_ttl(self,ttl) source(self) source_at store_source(self) ttl_at
  carp_detour.kernel.older_count.OlderCount: has_addresses in_use left refresh(self,services,local,with_slots)
  carp_detour.kernel.probes.Neighbors: answers_untrusted(self) ask(self,address) close(self)
  carp_detour.kernel.probes.Pings: keep_only(self,addresses) problem replies_untrusted(self) send(self,addresses,word=,source=)
    send_from(self,sources)
  carp_detour.kernel.probes.Reply: call claims is_answered
  carp_detour.kernel.segments.Segment: acknowledged destination destination_port sequence source source_port
  carp_detour.kernel.slot_rules.Route: by_address nodes owners
  carp_detour.kernel.uplink.Uplink: indexes is_bridge is_strict picks_up
  carp_detour.loop.Loop: run(self) stop(self)
  carp_detour.older.PassingBack: close(self,view) renew(self) status(self) update(self,view,verdicts)
  carp_detour.part.Part: close(self,view) renew(self) status(self) update(self,view,verdicts)
  carp_detour.plan.calls.Call: address source word
  carp_detour.plan.calls.Calls: answers follow(self,view) forget(self,dead) receive(self,call,*,is_answered,claims=) step(self,now,missing=)
  carp_detour.plan.claims.Claims: connections master
  carp_detour.plan.hosts.Findings: answers booted isolated named(self,*wanted) silences states verdicts
  carp_detour.plan.hosts.HostState: ALIVE DEAD OUT_OF_REACH RETURNING SILENT UNKNOWN
  carp_detour.plan.hosts.Hosts: asked_neighbor(self,address) findings follow(self,view,now) next_step receive_echo(self,address,now,*,has_rules=)
    receive_neighbor_answer(self,address,now) step(self,now)
  carp_detour.plan.hosts.Questions: neighbors pings
  carp_detour.plan.report.HostReport: follow(self,findings,time,*,has_rules=) status(self)
  carp_detour.plan.ring.Ring: awaited claimants lost neighbor nodes own ports routed services sources
  carp_detour.plan.slots.LeftOut: AVOIDED FILTERED NO_DETOUR
  carp_detour.plan.slots.Offer: address frontends has_affinity nodes problem
  carp_detour.plan.slots.Share: left_out nodes problem
  carp_detour.plan.translation.Plan: lost reset retried skipped translated
  carp_detour.plan.translation.Planner: plan(self,view,verdicts,now)
  carp_detour.plan.translation.Target: address frontend is_tcp port
  carp_detour.plan.verdicts.Answers: claims filtered in_ring other_networks reached trials(self,source)
  carp_detour.plan.verdicts.Silences: ended expired missing overdue
  carp_detour.plan.verdicts.Trials: filtered reached
  carp_detour.plan.verdicts.Verdicts: alive answers avoided booted certain dead returning silences
  carp_detour.plan.view.Endpoint: address host port rank
  carp_detour.plan.view.Frontend: address endpoints external has_affinity key obstacle policy_local port protocol service
    sources
  carp_detour.plan.view.Host: addresses name ready
  carp_detour.plan.view.Obstacle: NO_OTHER_POD POLICY_LOCAL PROTOCOL SESSION_AFFINITY SHARED_PORT TOO_LARGE UNKNOWN_ZONE
  carp_detour.plan.view.Rank: READY SAME_NODE SAME_ZONE TERMINATING
  carp_detour.plan.view.Spread: addresses nodes
  carp_detour.plan.view.Subnet: address has(self,other) prefix_length
  carp_detour.plan.view.View: addresses frontends hosts node node_addresses(self,size) pods_on(self,host) problem sizes(self)
    sources(self) spread subnets
  carp_detour.prober.Prober: findings problem run(self) view
  carp_detour.resetter.Resetter: close(self,view) renew(self) status(self) update(self,view,verdicts)
  carp_detour.spreader.Spreader: close(self,view) renew(self) status(self) update(self,view,verdicts)
  carp_detour.translator.Translator: close(self,view) plan renew(self) status(self) update(self,view,verdicts)
  carp_operator.api.conditions.Condition: message reason status type
  carp_operator.api.group.CarpGroup: address_texts addresses config created follows_pods generation hand_over_on_cordon handover
    interface interface_pattern is_ours made mode name node_selector notices peer_mode priorities problems rotate_key secret
    spread status uid unreadable vhid
  carp_operator.api.group.GroupStatus: addresses master raw transitions vhid
  carp_operator.api.group.HandoverRequest: at force id to was_new
  carp_operator.api.group.MadeFor: annotations is_certain pool spec spread version
  carp_operator.api.group.MasterRecord: node since
  carp_operator.api.node.CarpNode: detour gateways generation groups has_first_agent has_own(self,address) host_ports interfaces
    keys legacy_host_ports links_down name observed_generation outdated_view owner_uid problem_of(self,group) problems public_key
    reported roll_call sidecar_running spec_groups
  carp_operator.api.node.DetourReport: avoided handover_warnings has_addresses host_states older_connections probing problems
    reason reported spread unknown
  carp_operator.api.node.GroupReport: authentication_failed checks conflicting_mac demoted_by demotion excluded failing_checks
    fitness handover_id handover_refusal http_statuses interface interface_mac interface_state master_is_local master_source
    missing_addresses name parked passes(self,check) raw reason services_without_pods since source state unfenced version
    warnings
  carp_operator.api.node.Interface: addresses name networks prefix_holding(self,address) subnets vhids_in_use
  carp_operator.api.node.Node: address_labels addresses cordoned detected labels maintenance name ready uid
  carp_operator.api.node.SealedKeys: sealed version
  carp_operator.api.node.SpreadReport: problem reasons slots
  carp_operator.api.node_addresses.DetectedAddress: address complaint(self,node,*,is_own=) program
  carp_operator.api.outages.Outage: entry(self) message reason service
  carp_operator.api.pod.Endpoint: host pod_uid port
  carp_operator.api.pod.Pod: is_marked is_ours is_ready name namespace opts_out uid version
  carp_operator.api.pod.ServicePort: address_type namespace port service
  carp_operator.api.pool.AddressRange: first last overlap(self,other) size version without(self,other)
  carp_operator.api.pool.CarpPool: auto_assign created generation group name namespaces priority ranges reserved services
    spreads status uid
  carp_operator.api.reasons.ConditionType: ACCEPTED DEGRADED PROGRAMMED READY RECONCILING SPLIT_BRAIN STALLED UNSERVED
  carp_operator.api.reasons.EventReason: ACCEPTED ADDRESS_CONFLICT ADDRESS_NOT_ASSIGNED ADDRESS_SERVED AUTHENTICATION_FAILED
    HANDOVER HANDOVER_REFUSED HEALTH_CHECK_FAILED HOST_AVOIDED HOST_USED_AGAIN KEY_CREATED KEY_ROTATED MASTER_ELECTED MASTER_LOST
    NOT_ACCEPTED PODS_MARKED SPLIT_BRAIN SPLIT_BRAIN_HEALED UNSERVED
  carp_operator.api.reasons.PoolReason: GROUP_REFUSED NO_NETWORK OVERLAPS PENDING RESERVED SERVING
  carp_operator.api.reasons.Reason: ACCEPTED ADDRESS_CONFLICT ADDRESS_NOT_HELD ADDRESS_TAKEN AUTHENTICATION_FAILED HEALTHY
    HEALTH_CHECK_FAILED HEALTH_CHECK_NOT_ALLOWED HOST_PORTS_NOT_CLOSED INTERFACE_NOT_FOUND INVALID KEY_INVALID KEY_MISSING
    KEY_ROTATION KEY_TOO_LONG MASTER_CANNOT_SERVE MASTER_ELECTED MASTER_OUTSIDE MEMBER_NOT_READY NODE_ADDRESS NOT_ACCEPTED
    NOT_STORED NO_BACKUP NO_ELIGIBLE_NODE NO_LOCAL_POD NO_MASTER NO_MEMBER NO_READY_NODE NO_READY_POD ONE_MASTER PARKED PENDING
    PROGRAMMED REFUSED SECRET_NOT_FOUND SECRET_TAKEN SEVERAL_MASTERS UNREADABLE USED_AS_NODE_ADDRESS VHIDS_EXHAUSTED VHID_CHANGED
    VHID_CONFLICT
  carp_operator.api.reasons.ServiceReason: ADDRESS_IN_USE ADDRESS_TAKEN ASSIGNED GROUP_REFUSED HOST_PORT_CONFLICT INVALID_REQUEST
    KEPT NOT_ALLOWED NOT_IN_POOL NOT_SHARED NO_NETWORK NO_POOL POOL_EXHAUSTED REASSIGN REQUEST_IGNORED RESTORING SHARING_CONFLICT
  carp_operator.api.reasons.SpreadReason: AVOIDED DETOUR_OFF DETOUR_PROBLEM FILTERED INVALID_REQUEST NO_DETOUR ONE_NODE OTHER_NETWORK
    PENDING SHARED_ADDRESS SPREAD
  carp_operator.api.selector.Selector: from_spec(spec) matches(self,labels) requirements
  carp_operator.api.service.Service: addresses cilium_requests condition created endpoint_port external_ips has_waited is_foreign
    is_load_balancer is_restored key labels last_addresses last_text load_balancer_class metallb_pool name names_kubecarp
    namespace needs_all pool ports reassigned requests selector share spread spread_condition uid unknown_annotation version
    versions wants_to_share was_given(self,address)
  carp_operator.cli.balance.Move: group to
  carp_operator.cli.cluster.Cluster: agent_pods(self) ahead_s annotate_group(self,name,annotations) annotate_node(self,name,key,value)
    carp_node(self,name) carp_nodes(self) detours(self) events(self,group) foreign_objects(self,path,name=) group(self,name)
    group_if_there(self,name) groups(self) handover_warnings(self) log(self,pod,container) marks(self) namespace node(self,name)
    nodes(self) obstacles(self) operator(self) pools(self,*,optional=) reassign(self,service,now) service(self,known) services(self,*,optional=)
    snapshot(self) visible_carp_nodes(self)
  carp_operator.cli.cluster.Requests: ahead_s list(self,path,fields=,labels=) request(self,method,path,body=,*,kind=,query=)
    server text(self,path,query)
  carp_operator.cli.detail.Detail: events findings group nodes rotation services spread
  carp_operator.cli.drain_plan.Drain: lost moves node outages shares stays
  carp_operator.cli.drain_plan.LostShare: address group note percent
  carp_operator.cli.drain_plan.Move: address group next note
  carp_operator.cli.drain_plan.Stay: group master note
  carp_operator.cli.findings.Finding: level sentence word
  carp_operator.cli.findings.Level: DOWN LOOK NOTE
  carp_operator.cli.findings.Verdict: group_findings groups headline healthy hidden level node_findings not_spread operator_findings
    pod_findings pool_findings service_findings unreported without_address wrong_groups
  carp_operator.cli.protections.Protection: reason state
  carp_operator.cli.protections.Protections: behind_ingress is_relevant line new_connections open_connections
  carp_operator.cli.protections.State: NOT_PROTECTED PROTECTED UNKNOWN
  carp_operator.cli.rotation_progress.Phase: ACCEPT SEND SETTLED
  carp_operator.cli.rotation_progress.Rotation: nodes phase settled signing waiting
  carp_operator.cli.session.Session: api_exit_code clock cluster cluster_time(self) connected context flags kubeconfig namespace
    options
  carp_operator.cli.snapshot.ConditionSeen: message reason since status type
  carp_operator.cli.snapshot.EventSeen: about note reason time warning
  carp_operator.cli.snapshot.GroupSeen: addresses best(self,without) checked_ports closes_host_ports conditions created dialect
    generation has_pods_only_on(self,node) health_checks interface interval keeps_on_cordon lacks_pod(self,member) looked_at
    mac_address master member(self,node) member_count members mode name observed_generation outage peer_mode pool preempts
    ready_count secret since status successor transitions vhid why_unable(self,member)
  carp_operator.cli.snapshot.MemberSeen: demotion fitness interface interface_mac message node priority ready reason since
    state
  carp_operator.cli.snapshot.OperatorSeen: holder marks_pods renewed
  carp_operator.cli.snapshot.Snapshot: carp_nodes group(self,name) groups mark_of(self,host,since) marks nodes obstacles operator
    pools services services_of(self,group) sharing_of(self,group) silent_hosts(self) uninstalled
  carp_operator.cli.static.configurations.Rendered: configs documents key_files notes
  carp_operator.cli.static.configurations.StaticSettings: key_file key_files key_of(self,group) metrics_address probe_port
    state_dir
  carp_operator.cli.static.manifests.Document: body path place
  carp_operator.cli.static.manifests.Manifest: group place subnets
  carp_operator.cli.static.node_list.StaticNode: addresses labels name virtual
  carp_operator.cli.static.pod.PodSettings: config_path image key_paths metrics_address selinux state_dir
  carp_operator.cli.stuck_pods.Obstacle: sentence word workload
  carp_operator.cli.stuck_pods.Workload: component made name namespace ready wanted
  carp_operator.cli.terminal.Screen: is_terminal live(self) progress(self) say(self,sentence,style=) show(self,*things) write(self,text)
  carp_operator.cli.waiting.Clock: monotonic(self) sleep(self,seconds,/) time(self)
  carp_operator.cli.waiting.Patience: ask(self,look) elapsed_s
  carp_operator.controller.cache.Cache: drop(self,kind,body) give_back(self,changes) note_version(self,kind,version) only_reports(self)
    put(self,kind,body) put_answer(self,kind,sent,answer) replace_all(self,kind,bodies,version) ring_versions seen(self,kind)
    take_changes(self) users_changed(self) world
  carp_operator.controller.cache.Kind: CARP_NODE GROUP NAMESPACE NODE POOL SECRET SERVICE
  carp_operator.controller.cache.Seen: gone is_undone_by(self,bodies,version) kind newest versions
  carp_operator.controller.handlers.Memo: deliver session
  carp_operator.controller.jury.JuryWatch: jury(self) run(self) uid_of(self,node)
  carp_operator.controller.node_labels.NodeLabels: run(self) wake(self)
  carp_operator.controller.reconciler.Reconciler: last_step_s run(self) wake(self)
  carp_operator.controller.watch.Watches: are_open has_listed run(self)
  carp_operator.kube.api.Api: ahead_s apply(self,path,body) configuration create(self,path,body) delete(self,path,uid,version)
    get(self,path) list(self,path,fields=,labels=) merge(self,path,body) merge_strategic(self,path,body) proxy replace(self,path,body)
    replace_group(self,path,body,version) request(self,method,path,body=,*,kind=,query=) server store_spec(self,path,body)
    store_status(self,path,body) text(self,path,query)
  carp_operator.kube.api.ApiError: is_conflict is_missing reason retry_after_s status
  carp_operator.kube.lease.Lease: acquire(self) hold(self) problem release(self)
  carp_operator.kube.quick_api.QuickApi: changes(self,path,version) create(self,path,body) merge_strategic(self,path,body)
    pages(self,path,fields=)
  carp_operator.metrics.Metrics: duration groups last_reconcile leader marking members objects pod_marks pools reconciles
    text(self,world) unserved waiting writes
  carp_operator.plan.allocation.Claim: group networks running
  carp_operator.plan.allocation.Running: addresses networks vhid
  carp_operator.plan.allocation.Supply: in_use order
  carp_operator.plan.avoided_hosts.Avoidance: first has_rules since
  carp_operator.plan.decision.Decision: entries members refusal ring rotating stored
  carp_operator.plan.events.Event: action group kind name namespace node note reason uid warning when
  carp_operator.plan.keys.NodeKeys: keys public_key rings version
  carp_operator.plan.marks.Choice: needed to_mark
  carp_operator.plan.masters.Claims: answered calls changed_at masters said
  carp_operator.plan.masters.Masters: again_in_s changing claims external node rivals roll_calls unresponsive
  carp_operator.plan.membership.Membership: judge(self,group,world,names) nodes refusal(self) refused waiting
  carp_operator.plan.memory.GroupMemory: asked asked_master claim complaints decision depends_on_health entries has_deadline
    has_next_key_step invalid masters membership objection outcome patience refusals status unconfirmed
  carp_operator.plan.memory.Memory: entries forget(self,name) groups in_order(self,names) in_sync_with(self,names) leader_of(self,group)
    links_down may_take_next_step(self,world,group) need_status(self,world,changes) ranked_by_others(self,world,written) releasing(self)
    set_entries(self,name,entries) working written
  carp_operator.plan.networks.Place: addresses has_routes interface pattern subnets
  carp_operator.plan.planner.CarpNodeWrite: groups name owner_uid roll_call
  carp_operator.plan.planner.Plan: again_in_s carp_nodes events rings statuses
  carp_operator.plan.planner.Planner: plan(self,world,changes,now)
  carp_operator.plan.ranks.Balance: first_of(self,nodes) forget(self,group) note(self,group,first,second) second_of(self,nodes,first)
  carp_operator.plan.service_addresses.Assignment: addresses remark waiting
  carp_operator.plan.service_addresses.Pools: former has_reports host_ports is_ours(self,address) is_usable(self,address)
    made named(self,name) networks of_hosts owner(self,address) pools records reserved usable(self,pool,version) why_all_reserved(self,pool,*versions)
    why_no_network(self,addresses,remedy)
  carp_operator.plan.service_addresses.Waiting: message reason
  carp_operator.plan.service_exchanges.Move: leaves service wants
  carp_operator.plan.service_groups.Layout: groups targets
  carp_operator.plan.service_groups.Place: endpoint_port pool
  carp_operator.plan.service_groups.PlannedGroup: addresses is_behind objection place settings
  carp_operator.plan.service_pools.Pools: former has_reports host_ports is_ours(self,address) is_usable(self,address) made
    named(self,name) networks of_hosts owner(self,address) pools records reserved usable(self,pool,version) why_all_reserved(self,pool,*versions)
    why_no_network(self,addresses,remedy)
  carp_operator.plan.service_records.Record: address kept_until service share
  carp_operator.plan.service_records.Records: after(self,given) deadlines(self) has_new_share(self,service) kept of(self,service)
    patient still_kept(self)
  carp_operator.plan.service_register.Register: candidates(self,service) external_clash(self,address,service) find_fault(self,address,service)
    give(self,service,address) given(self,service) has_room(self,address,service) has_to_leave(self,address,service) holders(self,address)
    invite(self,service) is_free(self,address) is_in_another_pool(self,address,service) is_taken(self,address) kept may_join(self,address,service)
    namespaces pools refuse(self,address,service) refuse_address(self,address,service) reserved sharers(self,service) suits(self,address,service)
    users
  carp_operator.plan.service_requests.Waiting: message reason
  carp_operator.plan.service_search.Search: find(self,pools,version,service)
  carp_operator.plan.service_statuses.ServiceWrite: addresses condition last_text service
  carp_operator.plan.service_trial.Trial: can_take(self,group,address) objection(self,settings,addresses) refusal(self,group)
    waits_for_nodes(self,settings)
  carp_operator.plan.services.GroupWrite: annotations name pool spec spread version
  carp_operator.plan.services.ServicePlan: again_in_s empty_groups events groups pools services spread unserved
  carp_operator.plan.services.ServicePlanner: note(self,write,stored) plan(self,world,now)
  carp_operator.plan.services.ServiceWrite: addresses condition last_text service
  carp_operator.plan.shares.Share: message node percent reason
  carp_operator.plan.shares.Sharing: message reason shares
  carp_operator.plan.silences.Jury: is_majority(self,host,votes) living_hosts(self) ready silent_hosts(self) votes
  carp_operator.plan.silences.Silences: close(self,verdict) judge(self,jury,now_s,unix_s) living_hosts(self,jury,now_s) settled_pods(self,verdict)
    wait_s(self,now_s)
  carp_operator.plan.silences.Verdict: host since votes
  carp_operator.plan.silences.Vote: host since voter
  carp_operator.plan.spread_conditions.SpreadConditions: again_in_s(self,now) plan(self,world,services,wishes,running,now)
  carp_operator.plan.spread_conditions.SpreadWrite: condition service
  carp_operator.plan.spread_wishes.Wishes: objectors spread wants(self,service,address)
  carp_operator.plan.status.StatusInput: altered carp_nodes decision group masters members nodes refusal reports running unready
  carp_operator.plan.stored.Altered: again explains(self,wanted,held) fields sent stored
  carp_operator.plan.subnets.Subnets: holding(self,address) nodes ranges reserved separates(self,first,second)
  carp_operator.plan.unserved.Patience: again_in_s(self,now) lasting(self,outages,group,now)
  carp_operator.plan.unserved_conditions.UnservedWrite: condition events service
  carp_operator.plan.world.Changes: add(self,others) concern_services groups nodes reports services statuses written
  carp_operator.plan.world.KeyRing: accept is_usable keys newest owner rotated_for sign version
  carp_operator.plan.world.Member: advskew demotion interface node priority
  carp_operator.plan.world.Refusal: message reason
  carp_operator.plan.world.World: altered_entries altered_statuses api_servers carp_nodes entries(self,group) entry(self,group,node)
    first_vhid groups last_vhid namespaces nodes pools rings secrets services terminating unreadable_nodes unserved
  carp_operator.program.Settings: classless first_vhid last_vhid leader_election mark_pods metrics_address namespace node_labels
    services
  carp_sidecar.breaker.Breaker: around(self,function,*arguments) call(self,function,/,*arguments,**named) problem trip(self,error)
  carp_sidecar.bsd.documents.Documents: secrets text
  carp_sidecar.bsd.formats.Format: DEBIAN ENCRYPTED FIREWALL INTERFACE RC_CONF SYSCTL UCARP VARIABLES VIP_FILE
  carp_sidecar.bsd.host.Host: add_address(self,vhid,line,text) add_own_addresses(self,interface,line,texts) leave(self,line,keyword,why)
    leave_out(self,vhid,line,keyword,why) leave_pfsync(self,line) left own_addresses preempts set_number(self,vhid,line,keyword,text)
    set_password(self,vhid,line,password) set_peer(self,vhid,line,text) set_sysctl(self,line,name,value) vhid(self,key,line,system,interface=)
    vhids
  carp_sidecar.bsd.host.System: FREEBSD NETBSD OPENBSD UCARP
  carp_sidecar.bsd.host.Unreadable: problems
  carp_sidecar.bsd.host.Vhid: addresses interface is_left_out line lines numbers password password_file peers preempts system
  carp_sidecar.bsd.ifconfig.Call: address address_texts(self) addresses(self) has_bare_mask is_carp is_incomplete options
    strange
  carp_sidecar.bsd.shell.Command: line words
  carp_sidecar.bsd.shell.Variable: is_conditional line value
  carp_sidecar.bsd.translation.Member: addresses advbase advskew authentication backup_advskew name password peers preempts
    sent_advskew source sync_group vhid
  carp_sidecar.bsd.xml_tree.Element: all_in(self,tag) child(self,tag) children line line_of(self,tag) pieces tag text_of(self,tag)
  carp_sidecar.calico.Signpost: check_after(self,delay_s=) close(self)
  carp_sidecar.carriers.Carriers: claimed(self) has_rival_left(self) judge(self,config,link,advert_link,*,is_master,ask) stop(self)
  carp_sidecar.carriers.Verdict: is_connected may_serve
  carp_sidecar.check.unit.Unit: configuration is_stopped reloads_at_default_socket sandbox
  carp_sidecar.concerns.Concerns: of(self,change,links) with_address(self,address)
  carp_sidecar.console.client.Client: ask(self,timeout_s=,**fields) read(self,timeout_s) request(self,**fields) send(self,**fields)
  carp_sidecar.console.connection.Connection: ask(self,timeout_s=,**fields) read(self,timeout_s) send(self,**fields)
  carp_sidecar.console.control.ControlSocket: close(self) open(self)
  carp_sidecar.console.control.Daemon: catch_up(self,timeout_s) demote(self,group,amount) group_names(self) handover(self,group,to,*,force=)
    reload(self) resign(self,group) status(self,names=) subscribe(self,callback) undemote(self,group)
  carp_sidecar.console.control.Request: amount command force group to
  carp_sidecar.console.control.StatusSource: group_names(self) status(self,names=)
  carp_sidecar.console.endpoints.Endpoints: bound close(self) page(self,path,accept) start(self)
  carp_sidecar.console.endpoints.ServedDaemon: catch_up(self,timeout_s) group_names(self) status(self,names=)
  carp_sidecar.console.webserver.Page: body content_type status
  carp_sidecar.console.webserver.WebServer: bound close(self) run(self,stop)
  carp_sidecar.daemon.Daemon: catch_up(self,timeout_s) demote(self,group,amount) group_names(self) handover(self,group,to,*,force=)
    node reload(self) resign(self,group) start(self) status(self,names=) stop(self) subscribe(self,callback) undemote(self,group)
  carp_sidecar.daemon.concerns.Concerns: of(self,change,links) with_address(self,address)
  carp_sidecar.daemon.daemon.Daemon: catch_up(self,timeout_s) demote(self,group,amount) group_names(self) handover(self,group,to,*,force=)
    node reload(self) resign(self,group) start(self) status(self,names=) stop(self) subscribe(self,callback) undemote(self,group)
  carp_sidecar.daemon.departure.Departure: is_replaced(self) may_be_replaced(self)
  carp_sidecar.daemon.host_changes.HostChanges: configure(self,concerns) interface_gone(self,index) interfaces(self) own_addresses(self)
    start(self,*,listens_everywhere=) stop_listening(self)
  carp_sidecar.daemon.listeners.Listeners: keep(self,names) link_changed(self,index,link)
  carp_sidecar.daemon.sync_groups.SyncGroups: changed(self,name) close(self,runners,*,for_good=) find_member(self,runner,name)
    hand_over(self,runner,successor_id,*,force=) tied_to(self,runners) update(self)
  carp_sidecar.demo.real.host.Host: connect(self) errors(self) kill(self) name port power_off(self) power_on(self,switch)
    start(self) terminate(self)
  carp_sidecar.demo.real.namespace.Namespace: call(self,function,*args) close(self) command(self,argv) ip(self,*lines) ip_json(self,*argv)
    kill_all(self) name pid processes(self) run(self,*argv,stdin=,check=,timeout_s=) socket(self,family,kind,protocol=) start(self,argv,log,env=,*,pipe=)
    sysctl(self,name,value)
  carp_sidecar.demo.scenes.Scene: act goal_ms masters restart title
  carp_sidecar.demo.scenes.Stage: cut_off(self,name) cut_power(self,name) errors hand_over(self,name) hurt(self,name,trouble,event)
    kill(self,name) play(self,scene) reconnect(self,name) return_power(self,name) sleep(self,seconds) start(self,*names) start_sidecar(self,name)
    story terminate(self,name) wait_masters(self,names,nudge=)
  carp_sidecar.demo.screen.Audience: close(self) show(self,story)
  carp_sidecar.demo.screen.Lines: close(self) show(self,story)
  carp_sidecar.demo.screen.Screen: close(self) show(self,story)
  carp_sidecar.demo.simulated.host.Host: address alive announced_at boot(self,now,identity,up_since=) config dice die(self,*,host)
    effects engine feed(self,give,now) holds identity is_master kernel kernel_answers(self,effect,ownership,now) number outbox
    ownership pending sent_at spoke_at stalled state tick(self,now) timer version waiting wake(self,now)
  carp_sidecar.demo.simulated.host.Kernel: PROMPT REFUSING SILENT SLOW
  carp_sidecar.demo.simulated.network.Network: copies(self,sender,receiver) cut delay_s(self) dice heal(self) partition(self,*sides)
    reaches(self,sender,receiver) recorded survives(self) weather
  carp_sidecar.demo.simulated.network.Weather: delay_s duplication jitter_s loss reorder_s reordering worst_delay_s
  carp_sidecar.demo.simulated.stage.SimulatedStage: cut_off(self,name) cut_power(self,name) errors hand_over(self,name) hurt(self,name,trouble,event)
    kill(self,name) play(self,scene) reconnect(self,name) return_power(self,name) sleep(self,seconds) start(self,*names) start_sidecar(self,name)
    story terminate(self,name) wait_masters(self,names,nudge=)
  carp_sidecar.demo.simulated.world.World: boot(self,*numbers,lost=,rolled_back=,up_since=) crash(self,number,*,host=) dice
    do(self,number,action) engine(self,number) hosts kill(self,number) network now ping(self) run(self,seconds)
  carp_sidecar.demo.story.Event: at_s what who
  carp_sidecar.demo.story.HostLine: address name state trouble
  carp_sidecar.demo.story.Outcome: lost outage_ms remark
  carp_sidecar.demo.story.Story: answering began_s clock events hosts now_s outcome_since(self,since_s) outcomes probed(self,sent_s,answerer)
    probes simulated step strip target tell(self,who,what) titles
  carp_sidecar.device.Device: is_busy make(self,config,parent,done) plan(self,config,parent) refusal release(self,done) released(self)
    restore_sysctls(self) silence(self,links) use(self,device,parent,done)
  carp_sidecar.doctor.diagnosis.Kind: ANNOUNCEMENT FROM_VIRTUAL_MAC HELLO LARGE MULTICAST TO_VIRTUAL_MAC UNICAST
  carp_sidecar.doctor.diagnosis.Report: announces clock_s has_address mac mtu name of_json_untrusted(fields,now) owner received
    source spanning_tree to_json(self) vhid_users vhids_in_use
  carp_sidecar.fence.Fence: close(self,*,keep_tables=) guard(self,name,group) hand_over(self,name) handover_packet(self,name)
    is_writing(self,name) knows(self,address) park(self,name,interface) problem rebuilt release(self,name) removal renew(self,name)
    start(self) table
  carp_sidecar.group.GroupRunner: address_answers(self,address) address_claimed(self,mac) address_removed(self,address) addresses
    advert_link armed_for breaker close(self,successor=) config demote(self,name,amount,fitness=) device_changed(self,index,device)
    engine fence_changed(self) fence_problem hand_over(self,successor_id,*,force=) health host_changed(self) interface_gone(self)
    is_signed(self,payload,source,destination) learn_of_death(self,dead) leave_sync_group(self) link link_at(self,index) lowest_address
    mac_taken(self) mismatches needs_restart(self,config) on_timer(self,due) ownership park(self) placement plan questions_changed(self)
    receive_packet(self,payload,origin) receive_probe_answer(self,answer,source) reconfigure(self,config) renewals(self,now)
    start(self,unchecked=) statistics succession tick(self) use_generation(self,generation) wanted wire
  carp_sidecar.group.addresses.Addresses: add(self,order) change(self,former,plan) forget(self) includes(self,address) keep_device_down(self,*,was_set_up=)
    leave_to_successor(self) parking removal_reported(self) remove(self,request) renew_bow_outs(self) routes stay_behind_the_node(self)
    verify(self)
  carp_sidecar.group.breaker.Breaker: around(self,function,*arguments) call(self,function,/,*arguments,**named) problem trip(self,error)
  carp_sidecar.group.carriers.Carriers: claimed(self) has_rival_left(self) judge(self,config,link,advert_link,*,is_master,ask)
    stop(self)
  carp_sidecar.group.carriers.Verdict: is_connected may_serve
  carp_sidecar.group.device.Device: is_busy make(self,config,parent,done) plan(self,config,parent) refusal release(self,done)
    released(self) restore_sysctls(self) silence(self,links) use(self,device,parent,done)
  carp_sidecar.group.health.CheckState: check http_status message observe(self,passed,message,now,http_status=) snapshot(self)
    standing thresholds wake
  carp_sidecar.group.health.HealthChecker: close(self) links_changed(self) snapshot(self) standings(self) update(self,checks,new=)
  carp_sidecar.group.health_http.Answer: feed_untrusted(self,data)
  carp_sidecar.group.hooks.HookRunner: close(self,*,grace_s) fire(self,hook,change,done=)
  carp_sidecar.group.lease.Lease: begin(self,plan) renew_soon(self) renewals(self,now) sent(self,error)
  carp_sidecar.group.mac_choice.MacChoice: address_answered(self,*,from_virtual_mac) apply(self,config) is_provisional judge(self,config,users,now)
    listen(self,config,interface) obstacle test(self,config,interface,link,links,*,has_worked) test_again(self,config,interface,links,members)
    tested(self,obstacle)
  carp_sidecar.group.mismatches.Mismatches: forget(self) packet_received(self,payload,origin) warning(self,now)
  carp_sidecar.group.objections.Objections: close(self) make(self,own) receive_packet(self,payload,origin) repeat(self) review(self)
    taken
  carp_sidecar.group.parking.Parking: announce(self) is_parked is_possible is_waiting park(self) pick_up(self,removals) review(self)
  carp_sidecar.group.placement.Placement: address_claimed(self,mac) check_sysctls(self) close(self) configure(self,given)
    given lacks_link leave(self,*,can_send=) mac_choice reconcile(self) reported_link review_mac(self) test_mac_again(self,members)
    waiting_for
  carp_sidecar.group.reports.Reports: followed health(self,name,passing,message) note(self,effect) packet_received(self) serving(self,addresses_s,announcement_s)
  carp_sidecar.group.route_keeper.RouteKeeper: answered(self,plan,errnos) problem replace(self,plan) restore(self,plan,now)
    stop(self)
  carp_sidecar.group.route_watch.RouteWatch: has_lost_default_route lacks_route look(self)
  carp_sidecar.group.runner.GroupRunner: address_answers(self,address) address_claimed(self,mac) address_removed(self,address)
    addresses advert_link armed_for breaker close(self,successor=) config demote(self,name,amount,fitness=) device_changed(self,index,device)
    engine fence_changed(self) fence_problem hand_over(self,successor_id,*,force=) health host_changed(self) interface_gone(self)
    is_signed(self,payload,source,destination) learn_of_death(self,dead) leave_sync_group(self) link link_at(self,index) lowest_address
    mac_taken(self) mismatches needs_restart(self,config) on_timer(self,due) ownership park(self) placement plan questions_changed(self)
    receive_packet(self,payload,origin) receive_probe_answer(self,answer,source) reconfigure(self,config) renewals(self,now)
    start(self,unchecked=) statistics succession tick(self) use_generation(self,generation) wanted wire
  carp_sidecar.group.state.GroupState: breaker config engine log(self,level,sentence) now(self) ownership plan process services
    statistics wanted
  carp_sidecar.group.statistics.Sighting: host is_recent(self,now) seen_at since
  carp_sidecar.group.statistics.Statistics: address_conflicts conflict(self,mac,now) other_owner received reject(self,reason,source,now)
    rejected sent split_brains transitions wrong_key
  carp_sidecar.group.succession.Succession: advskew_of(self,sender_id) call_backups(self,wanted_id) has_able_backup(self)
    obstacle(self,successor_id) peer_id(self,name) peer_sources(self) peer_with(self,advskew) prepare(self,successor_id=,demotion=)
    ready(self,successor)
  carp_sidecar.group.wanted.Host: former_port has_lost_default_route lacks_route last_subnets links owner remembered_on(self,link)
    sysctls taken
  carp_sidecar.group.wanted.OwnAddress: address advert_link reason
  carp_sidecar.group.wanted.Wanted: advert_link copies demotion device fitness is_router link lost_subnet mac_obstacle needs_route
    network notes obstacles place routes silent sources spares subnets warnings
  carp_sidecar.group.wire.Wire: announce_all(self) announce_new(self) announce_successor(self,successor_mac) ask_addresses(self)
    ask_first_address(self) ask_host(self,source) bow_outs(self) close(self) count_as_new(self,addresses) encode(self) encode_questions(self,advert_link)
    interface member open(self,link,advert_link) send(self,packets) source spread_death(self,dead) stop_announcing(self)
  carp_sidecar.guardian.Cleanup: addresses advert_interface bow_outs drop encoded handover interface rest
  carp_sidecar.guardian.Connection: lifeline orders
  carp_sidecar.guardian.Orders: allow_stop(self,until) read(self) stop_allowed_s(self) write(self,cleanups,tables,hooks=)
  carp_sidecar.guardian.link.GuardianLink: allow_stop(self,for_s) clear(self,group) close(self) forget_guardian(self) set(self,group,cleanup)
    set_hook(self,group,pid) set_tables(self,transaction) start(self,on_death)
  carp_sidecar.guardian.supervisor.Cleanup: addresses advert_interface bow_outs drop encoded handover interface rest
  carp_sidecar.guardian.supervisor.Connection: lifeline orders
  carp_sidecar.guardian.supervisor.Orders: allow_stop(self,until) read(self) stop_allowed_s(self) write(self,cleanups,tables,hooks=)
  carp_sidecar.guardian_link.GuardianLink: allow_stop(self,for_s) clear(self,group) close(self) forget_guardian(self) set(self,group,cleanup)
    set_hook(self,group,pid) set_tables(self,transaction) start(self,on_death)
  carp_sidecar.health.CheckState: check http_status message observe(self,passed,message,now,http_status=) snapshot(self) standing
    thresholds wake
  carp_sidecar.health.HealthChecker: close(self) links_changed(self) snapshot(self) standings(self) update(self,checks,new=)
  carp_sidecar.hooks.HookRunner: close(self,*,grace_s) fire(self,hook,change,done=)
  carp_sidecar.host.calico.Signpost: check_after(self,delay_s=) close(self)
  carp_sidecar.host.fence.Fence: close(self,*,keep_tables=) guard(self,name,group) hand_over(self,name) handover_packet(self,name)
    is_writing(self,name) knows(self,address) park(self,name,interface) problem rebuilt release(self,name) removal renew(self,name)
    start(self) table
  carp_sidecar.host.host_ports.HostPorts: close(self) start(self) status(self)
  carp_sidecar.host.host_services.HostServices: arp_sysctls close_interface fence guardian identity_changed idle_queue is_used
    loop measurements netlink open_interface rejected report servers started state_dir store sync timers
  carp_sidecar.host.interface.Interface: ask_host(self,member,source,own) close_if_unused(self) index is_kept join(self,vhid,member,*,adverts,addresses)
    leave(self,vhid,member) members(self) prober questions_changed(self) sockets spread_death(self,dead) test_virtual_mac(self,own,done)
    use_mac(self,mac) use_responder(self,responder) vhid_users watch(self,member,addresses)
  carp_sidecar.host.interface.Member: address_claimed(self,mac) is_signed(self,payload,source,destination) learn_of_death(self,dead)
    mac_taken(self) questions_changed(self) receive_packet(self,payload,origin) receive_probe_answer(self,answer,source)
  carp_sidecar.host.route_record.RouteRecord: keep(self,group,removals) take_left(self)
  carp_sidecar.host.servers.Servers: obstacle(self,config,links,link,now,*,answers_for_all)
  carp_sidecar.host.state_file.State: begin_epoch(self) calico demotions epoch identity old_metrics_port parked sender_id
    subnets virtual_macs
  carp_sidecar.host.state_file.StateDir: close(self) load(self,config=) path save(self,state)
  carp_sidecar.host.state_file.StateStore: close(self) forget_named_macs(self,config) forget_other_subnets(self,config) has_used_virtual_mac(self,group,interface)
    keep(self) keep_subnets(self,group,interface,subnets) keep_virtual_mac(self,group,interface) last_subnets(self,group)
    learn_identity(self,epoch,*,twin) routes save(self) state
  carp_sidecar.host.vhid_users.VhidUser: destination has_virtual_mac packet protocol seen_at source to_json(self) vhid
  carp_sidecar.host.vhid_users.VhidUsers: carrier_changed(self,has_carrier,now) has_listened(self,vhid,now) in_use(self,now)
    is_member(self,user) listened_at(self,vhid) listens_until receive_untrusted(self,advert,now,is_signed=) recognize(self,vhid,is_signed,now)
    set_sending(self,vhid,is_sending,now) user_of_mac(self,vhid,now)
  carp_sidecar.host_changes.HostChanges: configure(self,concerns) interface_gone(self,index) interfaces(self) own_addresses(self)
    start(self,*,listens_everywhere=) stop_listening(self)
  carp_sidecar.host_services.HostServices: arp_sysctls close_interface fence guardian identity_changed idle_queue is_used
    loop measurements netlink open_interface rejected report servers started state_dir store sync timers
  carp_sidecar.importer.lines.Line: file number place text with_text(self,text)
  carp_sidecar.importer.toml.Group: comments document
  carp_sidecar.interface.Interface: ask_host(self,member,source,own) close_if_unused(self) index is_kept join(self,vhid,member,*,adverts,addresses)
    leave(self,vhid,member) members(self) prober questions_changed(self) sockets spread_death(self,dead) test_virtual_mac(self,own,done)
    use_mac(self,mac) use_responder(self,responder) vhid_users watch(self,member,addresses)
  carp_sidecar.interface.Member: address_claimed(self,mac) is_signed(self,payload,source,destination) learn_of_death(self,dead)
    mac_taken(self) questions_changed(self) receive_packet(self,payload,origin) receive_probe_answer(self,answer,source)
  carp_sidecar.keepalived.checks.Check: document is_tracked weight
  carp_sidecar.keepalived.command.NoInstance: problems
  carp_sidecar.keepalived.expansion.Line: file number place text with_text(self,text)
  carp_sidecar.keepalived.expansion.NotKeepalived: problems
  carp_sidecar.keepalived.groups.Group: comments document
  carp_sidecar.keepalived.groups.Maker: groups(self,instance)
  carp_sidecar.keepalived.instance.Instance: accepts addresses checks commands family has_addresses has_ah has_virtual_mac
    health_checks interface interval_s is_first_member is_strict leave(self,keyword,why) line lines name needed_links notifies
    peers preemption_delay_s preempts priority read(self,block) report routes rules source starts_as_master sync_group tracks
    tracks_carrier version vhid virtual_mac_device
  carp_sidecar.keepalived.instance.Track: check key keyword line weight
  carp_sidecar.keepalived.report.Report: balances_load ignore(self,keyword) leave(self,line,keyword,why) left sends_mail unknown(self,statement)
    unneeded
  carp_sidecar.keepalived.statements.Statement: block entries(self) is_on keyword line shell_words(self) text value words
  carp_sidecar.keepalived.values.Address: interface options value
  carp_sidecar.kernel.address_plan.AddressPlan: addresses device device_name down drop fenced keep mac macvlan parent renew
    routes take
  carp_sidecar.kernel.address_plan.Missing: reason
  carp_sidecar.kernel.address_plan.Sweep: addresses kept notes parents unused up
  carp_sidecar.kernel.arp_sysctls.ArpSysctls: before(self,parent) changed(self,index,link) claim(self,parent,group) put_back(self)
    remember(self,before) yield_back(self,group,keep=)
  carp_sidecar.kernel.bound_sockets.BoundSocket: address interface port protocol
  carp_sidecar.kernel.conntrack.Connection: identity original reply status tcp_state
  carp_sidecar.kernel.conntrack.Direction: destination destination_port protocol source source_port
  carp_sidecar.kernel.host_ports.HostPort: is_legacy port protocol
  carp_sidecar.kernel.links.Address: address family flags has_peer index is_single ours prefix protocol secondary subnet usable
  carp_sidecar.kernel.links.Change: address former index kind link
  carp_sidecar.kernel.links.ChangeKind: ADDRESS_ADDED ADDRESS_REMOVED LINK_CHANGED LINK_DOWN LINK_GONE LINK_NEW LINK_UP SETTINGS_CHANGED
  carp_sidecar.kernel.links.Link: alias arp_announce arp_ignore below_macvlans index is_switch_port is_tunnel kind mac mtu
    name parent port_of running up vrf
  carp_sidecar.kernel.links.Links: address(self,index,address,prefix) addresses(self,index) cards(self) drop_address(self,address)
    drop_link(self,index) get(self,index) host_addresses(self,index) links_with_subnet_of(self,addresses) named(self,name)
    put_address(self,address) put_link(self,link) replace(self,links,addresses) with_mac(self,mac,beside)
  carp_sidecar.kernel.macvlan.ArpSettings: announce ignore of(link)
  carp_sidecar.kernel.macvlan.DeviceAlias: alias before group is_of(self,other) owner read(alias)
  carp_sidecar.kernel.netfilter.Netfilter: ask(self,request) close(self) commit(self,messages) dump(self,request,*,skip=)
    finds(self,request)
  carp_sidecar.kernel.netlink.Netlink: after_tasks(self,done) catch_up(self,timeout_s) close(self) is_behind(self) on_change
    run(self,task,done=) snapshot start(self) submit(self,batch,done=,*,expires=) unreadable
  carp_sidecar.kernel.nft.FencedGroup: addresses closed device has_own_device lease_ms number reply_mark
  carp_sidecar.kernel.nft.Tables: build(self,groups,masters) find(self,numbers) find_address(self,address) find_old name park(self,group,interface)
    remove remove_old renewal(self,length_ms)
  carp_sidecar.kernel.nft_encoding.Table: base_chain(self,name,hook,priority,*,kind=,device=) chain(self,name) create(self)
    elements(self,name,elements) family find(self) find_chain(self,name) flush_chain(self,name) flush_rules(self) flush_set(self,name)
    list_elements(self,name) name remove(self) remove_chain(self,name) rule(self,chain,*expressions) set(self,name,key,value=,*,flags=,size=)
  carp_sidecar.kernel.nft_encoding.Type: code size then(self,other)
  carp_sidecar.kernel.nft_portmap.Chain: about_rules(self,kind,flags,*more) family name rules(self,netfilter) table
  carp_sidecar.kernel.nft_portmap.Exemptions: keep(self,addresses,*,only_add=)
  carp_sidecar.kernel.requests.Sysctl: ARP_ANNOUNCE ARP_FILTER ARP_IGNORE FORWARDING RP_FILTER
  carp_sidecar.kernel.route_requests.RoutePlan: add drop missing names problem(self,errnos)
  carp_sidecar.kernel.rule_sets.Nftables: read(self)
  carp_sidecar.kernel.rule_sets.RuleSet: incoming outgoing title versions
  carp_sidecar.kernel.survey.Survey: rule_sets sockets
  carp_sidecar.kernel.sysctls.Sysctls: is_outdated(self)
  carp_sidecar.listeners.Listeners: keep(self,names) link_changed(self,index,link)
  carp_sidecar.logs.Logs: close(self) emit(self,record) flush(self) rest(self)
  carp_sidecar.logs.RejectedPackets: flush(self) record(self,*,group,reason,source,detail=,interface=)
  carp_sidecar.mac_choice.MacChoice: address_answered(self,*,from_virtual_mac) apply(self,config) is_provisional judge(self,config,users,now)
    listen(self,config,interface) obstacle test(self,config,interface,link,links,*,has_worked) test_again(self,config,interface,links,members)
    tested(self,obstacle)
  carp_sidecar.measurements.Histogram: copy(self) cumulative(self) observe(self,seconds) total
  carp_sidecar.measurements.Measurements: copy(self) forget(self,group) loop_lateness observe_lateness(self,seconds) observe_step(self,step,seconds)
    observe_takeover(self,group,seconds) steps takeover
  carp_sidecar.packets.announce.Announcer: armed_for on_timer(self,_due) start(self,frames,news) stop(self)
  carp_sidecar.packets.frames.AdvertHeader: family frame(self,payload)
  carp_sidecar.packets.frames.ArpObjection: address mac
  carp_sidecar.packets.frames.ArpReply: address mac
  carp_sidecar.packets.frames.ArpRequest: address mac
  carp_sidecar.packets.frames.NeighborAdvert: address mac
  carp_sidecar.packets.frames.ReceivedAdvert: destination mac payload source ttl
  carp_sidecar.packets.probe.Prober: answered(self,address,mac) ask_address(self,address) ask_host(self,source,own) close(self)
    port
  carp_sidecar.packets.probe.Responder: close(self) finder(self,index,own,on_found) port retire(self)
  carp_sidecar.packets.sockets.PacketSockets: close(self) errors index is_reflected last_error mac name send(self,frame) send_unicast(self,payload,address,source=)
    start(self,loop,on_frame,on_rejected,on_gone) use_mac(self,mac,addresses) watch(self,addresses)
  carp_sidecar.packets.templates.FrameTemplates: announcements frames(self,packet,*,master) frames_of_compatible(self,packets,*,master)
    is_router lost_header(self,newer) source_towards(self,peer) sources
  carp_sidecar.route_keeper.RouteKeeper: answered(self,plan,errnos) problem replace(self,plan) restore(self,plan,now) stop(self)
  carp_sidecar.route_record.RouteRecord: keep(self,group,removals) take_left(self)
  carp_sidecar.runtime.logs.RejectedPackets: flush(self) record(self,*,group,reason,source,detail=,interface=)
  carp_sidecar.runtime.measurements.Histogram: copy(self) cumulative(self) observe(self,seconds) total
  carp_sidecar.runtime.measurements.Measurements: copy(self) forget(self,group) loop_lateness observe_lateness(self,seconds)
    observe_step(self,step,seconds) observe_takeover(self,group,seconds) steps takeover
  carp_sidecar.runtime.sandbox.Sandbox: hidden made obeys_permissions read_only required search_path working_folder writable
  carp_sidecar.runtime.subprocesses.Outcome: exit_code last_line problem
  carp_sidecar.runtime.timers.IdleQueue: call(self,function) flush(self) in_steps(self,items) turn(self)
  carp_sidecar.runtime.timers.Owner: armed_for on_timer(self,due)
  carp_sidecar.runtime.timers.Timers: set(self,owner,due,urgency=)
  carp_sidecar.runtime.timers.Urgency: ADVERT ELECTION REPETITION
  carp_sidecar.state_file.State: begin_epoch(self) calico demotions epoch identity old_metrics_port parked sender_id subnets
    virtual_macs
  carp_sidecar.state_file.StateDir: close(self) load(self,config=) path save(self,state)
  carp_sidecar.state_file.StateStore: close(self) forget_named_macs(self,config) forget_other_subnets(self,config) has_used_virtual_mac(self,group,interface)
    keep(self) keep_subnets(self,group,interface,subnets) keep_virtual_mac(self,group,interface) last_subnets(self,group)
    learn_identity(self,epoch,*,twin) routes save(self) state
  carp_sidecar.statistics.Sighting: host is_recent(self,now) seen_at since
  carp_sidecar.statistics.Statistics: address_conflicts conflict(self,mac,now) other_owner received reject(self,reason,source,now)
    rejected sent split_brains transitions wrong_key
  carp_sidecar.subprocesses.Outcome: exit_code last_line problem
  carp_sidecar.sync_groups.SyncGroups: changed(self,name) close(self,runners,*,for_good=) find_member(self,runner,name) hand_over(self,runner,successor_id,*,force=)
    tied_to(self,runners) update(self)
  carp_sidecar.timers.IdleQueue: call(self,function) flush(self) in_steps(self,items) turn(self)
  carp_sidecar.timers.Owner: armed_for on_timer(self,due)
  carp_sidecar.timers.Timers: set(self,owner,due,urgency=)
  carp_sidecar.timers.Urgency: ADVERT ELECTION REPETITION
  carp_sidecar.vhid_users.VhidUser: destination has_virtual_mac packet protocol seen_at source to_json(self) vhid
  carp_sidecar.vhid_users.VhidUsers: carrier_changed(self,has_carrier,now) has_listened(self,vhid,now) in_use(self,now) is_member(self,user)
    listened_at(self,vhid) listens_until receive_untrusted(self,advert,now,is_signed=) recognize(self,vhid,is_signed,now)
    set_sending(self,vhid,is_sending,now) user_of_mac(self,vhid,now)
all_names:
  carp_agent.__main__: main
  carp_agent.agent: Agent Options
  carp_agent.backoff: Backoff jittered
  carp_agent.carpnode: CarpNode Event PATH parse_event_untrusted parse_list_untrusted
  carp_agent.cli: build_parser main
  carp_agent.collection: Collection
  carp_agent.configurator: Configurator Outcome
  carp_agent.departure: Departure
  carp_agent.detour_status: DetourStatus
  carp_agent.document: KeyName Settings encode keep_entries render_untrusted
  carp_agent.endpoints: Endpoints Stats page
  carp_agent.errors: AgentError ApiError BadAnswer BadNode SidecarGone SidecarRefused TooLong UsageError
  carp_agent.files: read remove replace sync_folder written_at
  carp_agent.gateways: Gateways default_gateways
  carp_agent.handovers: Handovers Request
  carp_agent.inbox: Inbox Worker start_thread
  carp_agent.key_pair: open_untrusted private_key public_key
  carp_agent.key_program: open_untrusted private_key public_key
  carp_agent.kubeapi: APPLY_TIMEOUT_S Connection Contact Server
  carp_agent.list_watch: ListWatch WATCH_S
  carp_agent.logs: JsonFormatter LEVELS Log Logs log_event
  carp_agent.poll_schedule: PollSchedule RateLimiter
  carp_agent.report: StatusInput build_untrusted unreadable
  carp_agent.reporter: Report Reporter write
  carp_agent.rollout: Attempt Rollout
  carp_agent.sealed_keys: KeyChain
  carp_agent.services: Service Slice frontends read_group_untrusted read_node_untrusted read_service_untrusted read_slice_untrusted
    with_hosts without_pods
  carp_agent.sidecar: Control Follower handover reload
  carp_agent.times: read_time write_time
  carp_agent.view_file: ViewFile ViewNews
  carp_agent.watcher: Listener Watcher
  carp_common.atomic_files: replace_file sync_folder
  carp_common.backoff: Backoff jittered
  carp_common.control_connection: Connection
  carp_common.departure: DEPARTURE_FILE REMOVED REPLACED RUNNING
  carp_common.detour_view: Endpoint Frontend FrontendKey Host Obstacle PROTOCOLS REWRITE_S Rank SLOTS STATUS_FILE Spread Subnet
    VIEW_FILE View decode_untrusted encode encode_frontend packed size_of
  carp_common.inbox: Inbox Worker start_thread
  carp_common.kernel.conntrack: ASSURED CLOSE_WAIT Connection Direction ESTABLISHED FIN_WAIT SEEN_REPLY TIME_WAIT TRANSLATED
    connections forget
  carp_common.kernel.legacy_iptables: legacy_table legacy_table_names
  carp_common.kernel.netfilter: Netfilter
  carp_common.kernel.netlink: ACK APPEND CREATE DONE DUMP ERROR HEADER Message REPLACE REQUEST acknowledgements aligned attribute
    attributes messages nested request split
  carp_common.kernel.nft_encoding: ACK APPEND CREATE DUMP Table Type attribute ct element expression goto lookup masked match
    message meta nested number payload registers text transaction verdict
  carp_common.kernel.socket_buffers: widen
  carp_common.logs: JsonFormatter LEVELS Log Logs log_event
  carp_common.output: escape_unencodable json_text printable shell_word write_document
  carp_common.sealed_keys: sealing_context
  carp_common.timeline: Failover Moment groups_in last_failover
  carp_common.timeline_page: timeline_page
  carp_common.times: read_time write_time
  carp_common.user_files: BadFile MB UnreadableFile read_bytes read_text
  carp_common.webserver: Page WebServer listen_when_possible
  carp_detour: STATUS_FILE
  carp_detour.__main__: build_parser main
  carp_detour.departure: DEPARTURE_FILE REMOVED REPLACED is_replaced
  carp_detour.kernel.call_rules: BOTH_WAYS HAS_CLAIMS ON_LINK_TTL answer_calls hooks is_heard make_calls rehearsal
  carp_detour.kernel.features: Feature Features
  carp_detour.kernel.forward_mark: forward_mark
  carp_detour.kernel.ip_rules: ACCEPT AT_MOST Copier DESTINATION_PORT_AT DROP ETHER_TYPE FIB_DESTINATION FIB_IIF FIB_SOURCE
    FIN GREATER LESS LOAD_ETHER_TYPE META_PRIORITY PSH RESET RETURN RST SEND_COPY SOURCE_PORT_AT SYN VERSIONS Version arrives_on_kind
    constant copy_to forget has_route has_tcp_flags hashed is_confirmed is_from_local is_invalid is_local is_new_or_invalid
    is_protocol is_untranslated jump load_port remember set_meta store
  carp_detour.kernel.older_count: OlderCount
  carp_detour.kernel.probes: Neighbors Pings Reply
  carp_detour.kernel.proxy: find_obstacle
  carp_detour.kernel.ring_rules: LEASE_S RETURN_TTL ROUND_TTLS TABLES build listen
  carp_detour.kernel.segments: BEFORE_CONNTRACK Segment is_ours send untrack
  carp_detour.kernel.slot_rules: LEASE_S RENEWAL RENEWAL_PORT Route TABLES add_chain add_gateway begin lead
  carp_detour.kernel.tickles: elements waiting_clients wake
  carp_detour.kernel.translation_rules: LEASE_S POD_LINKS TABLE build encode_key end_lease renew
  carp_detour.kernel.uplink: Uplink address_changes find_uplink local_addresses own_subnets
  carp_detour.kernel.waiting_rules: ENDED LEASE_S NUMBERS TABLES WAITING build doom key_of renew
  carp_detour.loop: Loop
  carp_detour.older: PassingBack
  carp_detour.part: Part RENEW_S
  carp_detour.plan.calls: ANSWER Call Calls RING TRIAL
  carp_detour.plan.claims: CLAIMS_BYTES Claims EVERYTHING bit_of decode_untrusted encode of_addresses
  carp_detour.plan.hosts: Findings HostState Hosts Questions RESET_AFTER_S
  carp_detour.plan.report: HostReport
  carp_detour.plan.ring: MOST_HOPS Ring cut_off handover_warnings ring_of
  carp_detour.plan.slots: LeftOut MOST_HOPS Offer SLOTS Share offers_of owners share_out
  carp_detour.plan.translation: PROXY_LAG_S Plan Planner Target stale_flows
  carp_detour.plan.verdicts: Answers Silences Trials Verdicts
  carp_detour.plan.view: Endpoint Frontend FrontendKey Host Obstacle PROTOCOLS REWRITE_S Rank SLOTS STATUS_FILE Spread Subnet
    VIEW_FILE View decode_untrusted encode encode_frontend packed size_of
  carp_detour.prober: Prober
  carp_detour.resetter: Resetter
  carp_detour.spreader: Spreader
  carp_detour.translator: Translator connections_to
  carp_operator.__main__: main
  carp_operator.api.conditions: Condition find_condition merge_conditions writable
  carp_operator.api.crds: CRDS crds_yaml
  carp_operator.api.errors: BadObject OperatorError
  carp_operator.api.group: CarpGroup GroupStatus HANDOVER_LIFE_S HandoverRequest MadeFor MasterRecord format_time parse_time
    read_addresses read_group read_unreadable
  carp_operator.api.group_schema: CONDITIONS FENCE_RULE GROUP_FIELDS group_crd
  carp_operator.api.names: ADDRESSES_ANNOTATION ADDRESS_LABEL_PREFIX ASSIGNED_CONDITION CATEGORY CONTROLLER CORDON_DEMOTION
    ENDPOINT_CHECK EXCLUDED_DEMOTION EXCLUDE_LABEL FIELD_MANAGER GROUP GROUP_LABEL HANDOVER_ANNOTATION HANDOVER_FORCE_ANNOTATION
    HANDOVER_TO_ANNOTATION KEY_RING_TYPE LAST_ADDRESSES_ANNOTATION LEASE_NAME LOAD_BALANCER_CLASS MAINTENANCE_ANNOTATION MAINTENANCE_DEMOTION
    MANAGED_BY MARKS_PODS_ANNOTATION MARK_LABEL MAX_GROUPS_OF_A_NODE POOL_ANNOTATION POOL_LABEL ROTATE_KEY_ANNOTATION SERVICES_ANNOTATION
    SHARE_ANNOTATION SPREAD_ADDRESSES_ANNOTATION SPREAD_ANNOTATION SPREAD_CONDITION SPREAD_LABEL SPREAD_OFF SPREAD_ON UNSERVED_CONDITION
    VERSION address_label key_ring_name
  carp_operator.api.node: CarpNode DetourReport GroupReport Interface NO_KEYS Node SealedKeys SpreadReport read_carp_node
    read_node
  carp_operator.api.node_addresses: CALICO_REMEDY DetectedAddress read_detected
  carp_operator.api.node_schema: node_crd
  carp_operator.api.old_spellings: entry_for_first_agent entry_of_today read_old_handover spec_of_today without_prefix
  carp_operator.api.outages: MAX_OUTAGES Outage outage_of read_outages read_unserved
  carp_operator.api.pod: Endpoint MARK_REASON Pod ServicePort read_endpoints read_local_services read_pod
  carp_operator.api.pool: AddressRange CarpPool read_pool read_range
  carp_operator.api.pool_schema: pool_crd
  carp_operator.api.reasons: ConditionType EventReason PoolReason Reason ServiceReason SpreadReason
  carp_operator.api.schema: DURATION IP_NETWORK IS_ADDRESS LABEL_SELECTOR RULES Schema atomic_list boolean definition integer
    items map_list record rule text time
  carp_operator.api.selector: Selector
  carp_operator.api.service: Service last_addresses_text read_service
  carp_operator.api.settings: read_config
  carp_operator.api.settings_schema: fields_of old_field
  carp_operator.cli.arguments: complete_groups complete_nodes
  carp_operator.cli.balance: Move command plan_moves
  carp_operator.cli.cluster: Cluster DEFAULT_NAMESPACE Requests
  carp_operator.cli.combinations: of_calico of_cilium of_host_endpoints of_kube_proxy of_nodes
  carp_operator.cli.completion: COMPLETE_COMMAND COMPLETE_VARIABLE command complete main
  carp_operator.cli.describe: command
  carp_operator.cli.detail: Detail capture_command detail_picture
  carp_operator.cli.doctor: command
  carp_operator.cli.documents: as_text event_documents group_document spread_documents status_document
  carp_operator.cli.drain: command
  carp_operator.cli.drain_plan: Drain LostShare Move ONLY_POD Stay simulate
  carp_operator.cli.findings: Finding Level Verdict judge judge_pods worst
  carp_operator.cli.handover: TIMEOUT_S command hand_over
  carp_operator.cli.lookup: GROUP_HELP find_group groups_for look_up_group service_named
  carp_operator.cli.main: carp main
  carp_operator.cli.maintenance: command
  carp_operator.cli.pending_services: NO_POOL waits_for_anybody
  carp_operator.cli.protections: Protection Protections State find_protections
  carp_operator.cli.reassign: command
  carp_operator.cli.render: command
  carp_operator.cli.rotate_key: command
  carp_operator.cli.rotation_progress: Phase Rotation read_rotation
  carp_operator.cli.session: DONE FAILED Session UNUSABLE for_cluster output_option timeout_option wait_options
  carp_operator.cli.snapshot: ConditionSeen EventSeen GroupSeen MemberSeen OperatorSeen Snapshot read_event read_operator
    see_group
  carp_operator.cli.static.configurations: Rendered StaticSettings render_static
  carp_operator.cli.static.manifests: Document Manifest read_documents read_groups
  carp_operator.cli.static.node_list: StaticNode parse_node read_node_documents
  carp_operator.cli.static.pod: PodSettings static_pod
  carp_operator.cli.static.schema_check: check with_defaults
  carp_operator.cli.static.schema_rules: RULES RULES_ABOUT_CHANGES
  carp_operator.cli.status: command
  carp_operator.cli.stuck_pods: Obstacle PART_OF_KUBECARP Workload find_obstacles read_workload
  carp_operator.cli.terminal: Rows Screen Sentences facts prose rows sentences styled
  carp_operator.cli.text: age clean count listed local_time span unknown
  carp_operator.cli.timeline: command
  carp_operator.cli.views: LEVEL_STYLES addresses differences group_line status_picture
  carp_operator.cli.waiting: Clock Patience
  carp_operator.controller.cache: Cache Kind Seen
  carp_operator.controller.handlers: CONNECT_TIMEOUT_S GROUPS Memo RECONNECT_S SECRET_FIELDS SERVER_TIMEOUT_S SERVICES
  carp_operator.controller.jury: JuryWatch
  carp_operator.controller.marker: marking
  carp_operator.controller.node_labels: NodeLabels
  carp_operator.controller.reconciler: Reconciler
  carp_operator.controller.watch: GROUPS SERVICES WatchError Watches check_definitions learn learn_api_servers relist
  carp_operator.endpoints: serve
  carp_operator.kube.api: Api ApiError Json PAGE SOCKET_OPTIONS trusting
  carp_operator.kube.bodies: carp_node_body event_body group_body pool_status_body read_ring read_secret ring_body service_status_patch
    spread_status_patch status_body unserved_status_patch
  carp_operator.kube.kubeconfig: load_kubeconfig
  carp_operator.kube.lease: Lease
  carp_operator.kube.paths: all_pods api_servers carp_group carp_groups carp_node carp_nodes carp_pool carp_pools config_maps
    daemon_sets deployments endpoint_slices events gateway_classes host_endpoints ingress_classes lease leases namespaces
    nodes pods secret secrets service services
  carp_operator.kube.quick_api: QuickApi open_quick_api
  carp_operator.kube.sealing: seal
  carp_operator.kube.session: open_session
  carp_operator.logs: configure
  carp_operator.metrics: Metrics
  carp_operator.plan.allocation: Claim Running Supply allocate supply_of
  carp_operator.plan.avoided_hosts: Avoidance find_avoided tell_avoided
  carp_operator.plan.continuity: choose_members objection_to stand_ins wanted_members why_nobody_serves working_nodes
  carp_operator.plan.decision: Decision carry_on decide
  carp_operator.plan.entries: Entry demotion_of entries_for is_stamped refresh_entry refuse_invalid source_address spelled_for
    with_addresses with_handover with_members
  carp_operator.plan.events: Event tell_complaints tell_handover tell_keys tell_transitions
  carp_operator.plan.keys: KEY_FIELDS NodeKeys keys_for next_ring source_key
  carp_operator.plan.marks: Choice choose_pods tell_marks
  carp_operator.plan.masters: ANSWER_S Claims Masters SETTLE_S find_masters recall_claims
  carp_operator.plan.membership: Membership runs_here select_members
  carp_operator.plan.memory: GroupMemory Memory lacks_status
  carp_operator.plan.networks: Place carrier need_of_node_address networks_of place_of place_of_entry
  carp_operator.plan.node_labels: label_changes
  carp_operator.plan.planner: CarpNodeWrite Plan Planner
  carp_operator.plan.pool_status: pool_statuses
  carp_operator.plan.ranks: Balance MAX_MEMBERS WIDEST_STEP rank_members shuffled
  carp_operator.plan.rollout: has_rolled_out pool_obstacle reconciling stalled with_obstacle
  carp_operator.plan.service_addresses: Address Assignment Pools Waiting assign
  carp_operator.plan.service_exchanges: Move find_exchanges
  carp_operator.plan.service_groups: Layout MAX_ADDRESSES Place PlannedGroup endpoint_port_of new_name place
  carp_operator.plan.service_ownership: own_addresses own_groups
  carp_operator.plan.service_pools: Address Pools address_at
  carp_operator.plan.service_records: Record Records record_text
  carp_operator.plan.service_register: Register
  carp_operator.plan.service_remarks: find_remark
  carp_operator.plan.service_requests: Waiting read_requests run_reassign with_foreign_requests
  carp_operator.plan.service_search: Search
  carp_operator.plan.service_sharing: can_share common_port may_stay_together why_not_shared
  carp_operator.plan.service_statuses: ServiceWrite release status_write
  carp_operator.plan.service_trial: Trial accepted_condition settings_of
  carp_operator.plan.services: GroupWrite ServicePlan ServicePlanner ServiceWrite
  carp_operator.plan.shares: Share Sharing sharing_of
  carp_operator.plan.silences: Jury Silences Verdict Vote votes_of
  carp_operator.plan.spread_conditions: SpreadConditions SpreadWrite
  carp_operator.plan.spread_nodes: spread_status
  carp_operator.plan.spread_wishes: Wishes
  carp_operator.plan.status: Complaint StatusInput build_status complaints_of outages_of
  carp_operator.plan.stored: Altered compare
  carp_operator.plan.subnets: Subnets
  carp_operator.plan.successor: successor
  carp_operator.plan.unserved: Patience find_outages fitness_of unserved_condition
  carp_operator.plan.unserved_conditions: UnservedWrite plan_unserved
  carp_operator.plan.world: Changes KeyRing Member Refusal World key_number
  carp_operator.program: Settings run
  carp_operator.scripts: carp_operator kubectl_carp kubectl_complete_carp
  carp_operator.user_yaml: read_yaml
  carp_protocol.auth: CompatibleDigest PASSWORD_LENGTH STRICT_KEY_LENGTH StrictDigest
  carp_protocol.compatible: CompatibleCodec ROLLOUT_S
  carp_protocol.config: Action Authentication DEFAULT_CONTROL_SOCKET DEFAULT_DETECTION DEFAULT_INTERVAL_S DEFAULT_STATE_DIR
    Detection Dialect Exec Fence GroupConfig HealthCheck HostPorts HttpGet LinkUp MacAddress Mode Network PeerMode Peers Ping
    Preemption SHORTEST_FENCED_S SHORTEST_GATED_S SidecarConfig TcpSocket default_failure_threshold
  carp_protocol.config_agent: Reading read_agent_document
  carp_protocol.config_kinds: Choice Duration Flag Kind ListOf Number Old Reach Setting Table Text
  carp_protocol.config_probes: read_health_checks
  carp_protocol.config_reader: LoadKey find_clashes how_to_get_a_key pattern_problem read_document read_group read_health_checks
    read_key read_settings
  carp_protocol.config_table: ACTIONS AUTHENTICATION GROUP HEALTH_CHECK HTTP_GET MAX_ADDRESSES MAX_PATTERN NETWORK PEERS
  carp_protocol.config_writer: WriteKeys camel group_to_document key_texts snake to_document write_value
  carp_protocol.conflict: ConflictDetector DEFEND_INTERVAL_S
  carp_protocol.counter: Budgets Counter Identity TokenBucket
  carp_protocol.demotion: Demotions
  carp_protocol.document: Fields Problems format_duration_s is_name parse_duration_s
  carp_protocol.durations: format_duration_s parse_duration_s
  carp_protocol.effects: AddAddresses AddressConflict AddressesFree AddressesHeld Announce DemotionChanged Effect IdentityChanged
    LeaveToSuccessor MasterDead PacketRejected Prepare ProbeAddress ProbeMaster Reason ReleaseAddresses RemoveAddresses SplitBrain
    State StateChanged SuccessorReady TakeAddresses Trouble
  carp_protocol.election: DEMOTED_ADVSKEW Demotions Rank Standing TRANSITIONS Takeover as_backup as_master gives_way may next_state
    own_rank own_standing
  carp_protocol.engine: Engine
  carp_protocol.errors: BadPacket CarpError ConfigError Problem
  carp_protocol.failure_detector: FailureDetector ProbeAnswer
  carp_protocol.fields: Fields Problems format_duration_s parse_duration_s
  carp_protocol.fitness: Fitness SERIOUS handover_obstacle is_fitter of_checks worst
  carp_protocol.health: Standing Thresholds health_demotions health_fitness
  carp_protocol.heard: Heard Kind MasterSeen Origin Trust
  carp_protocol.host_port: parse_host_port
  carp_protocol.interop: doubtful_settings rank_warnings
  carp_protocol.key_case: camel camel_key snake
  carp_protocol.messages: Kind MasterSeen Message Origin Trust
  carp_protocol.mismatch: has_two_digests search_untrusted
  carp_protocol.output: escape_unencodable json_text printable shell_word write_document
  carp_protocol.ownership: KERNEL Ownership Possession TRANSITIONS
  carp_protocol.packet: BOW_OUT HEADER_LENGTH Header PROTOCOL checksum decode_untrusted looks_like_vrrp_untrusted signed_part
    with_digest
  carp_protocol.patterns: pattern_problem
  carp_protocol.preemption: FORCED_S PROVISIONAL_S Restraint Suspension
  carp_protocol.preparation: Assignment PREPARE_LIMIT_S Preparation
  carp_protocol.rate_limit: Budgets TokenBucket
  carp_protocol.reason: Reason
  carp_protocol.routes: MAIN_TABLE RULE_PRIORITY Route Rule parse_reply_route parse_route parse_rule parse_subnet
  carp_protocol.sealed_keys: sealing_context
  carp_protocol.spelling: camel snake
  carp_protocol.strict: Extension Peer StrictCodec
  carp_protocol.suspicion: Evidence Suspicion
  carp_protocol.sync_group: APART MOST_WHILE_ABLE SHARED Situation SyncGroup UNABLE shared_fitness
  carp_protocol.timeline: Failover Moment groups_in last_failover
  carp_protocol.timeline_page: timeline_page
  carp_protocol.timing: FOLLOW_UP_S HANDOVER_LIMIT_S PARKED_S RACE_S SOLICIT_COUNT SOLICIT_SPACING_S Timing VERIFY_WAIT_S
    timing_of widest_rank_delay_s
  carp_protocol.user_files: BadFile MB UnreadableFile read_bytes read_text
  carp_protocol.user_text: MAX_DEPTH odd_characters secret_bytes secret_oddity to_text
  carp_sidecar: __version__
  carp_sidecar.__main__: main
  carp_sidecar.breaker: Breaker contained
  carp_sidecar.bsd.command: convert import_bsd
  carp_sidecar.bsd.documents: Documents for_host for_kubernetes
  carp_sidecar.bsd.firewall: read_firewall
  carp_sidecar.bsd.formats: Format read_host recognize
  carp_sidecar.bsd.host: Address Host System UNKNOWN UNKNOWN_VALUE Unreadable Vhid read_address
  carp_sidecar.bsd.ifconfig: Call apply parse
  carp_sidecar.bsd.interface_file: read_calls read_interface_file
  carp_sidecar.bsd.rc_conf: read_rc_conf
  carp_sidecar.bsd.shell: Command Variable read_script split
  carp_sidecar.bsd.translation: Member NO_PASSWORD translate
  carp_sidecar.bsd.ucarp: read_command read_debian read_rc_variables read_vip_file
  carp_sidecar.bsd.xml_tree: Element read_xml
  carp_sidecar.calico: Signpost found_before_the_node mac_obstacle
  carp_sidecar.carriers: CARRIER Carriers Verdict
  carp_sidecar.check.access: first_closed hidden_on_the_way why_closed why_unusable
  carp_sidecar.check.addresses: doubtful_addresses read_links
  carp_sidecar.check.command: check
  carp_sidecar.check.programs: program_obstacles
  carp_sidecar.check.service: start_obstacles unit_notes
  carp_sidecar.check.unit: Unit installed_unit
  carp_sidecar.cli: build_parser main
  carp_sidecar.concerns: Concerns
  carp_sidecar.config_file: DEFAULT_PATH load load_from_agent
  carp_sidecar.console.client: Client CommandFailed act handover reload status watch
  carp_sidecar.console.completion: script
  carp_sidecar.console.connection: Connection
  carp_sidecar.console.control: BadRequest Callback ControlSocket ControlSocketError DEFAULT_DEMOTION Daemon Request SOCKET_PATH_BYTES
    StatusSource groups_in_steps parse_request_untrusted
  carp_sidecar.console.endpoints: Endpoints LoopHangs ServedDaemon parse_address
  carp_sidecar.console.metrics: render
  carp_sidecar.console.side_effects: side_effects
  carp_sidecar.console.tables: clean cut format_duration format_interval format_table
  carp_sidecar.console.timeline: timeline
  carp_sidecar.console.views: change_line check_table expected_side_effects group_detail paint_status status_table vhid_list
    vhids_of_others
  carp_sidecar.console.webserver: Page WebServer listen_when_possible
  carp_sidecar.daemon: Daemon
  carp_sidecar.daemon.concerns: Concerns
  carp_sidecar.daemon.config_file: DEFAULT_PATH load load_from_agent
  carp_sidecar.daemon.daemon: Daemon
  carp_sidecar.daemon.departure: Departure REPORT_LIMIT_S
  carp_sidecar.daemon.host_changes: HostChanges
  carp_sidecar.daemon.listeners: Listeners
  carp_sidecar.daemon.process: run
  carp_sidecar.daemon.status: fence_status group_status interface_status interfaces sorted_interfaces vhids_in_use
  carp_sidecar.daemon.sync_groups: SyncGroups
  carp_sidecar.demo.command: demo
  carp_sidecar.demo.picture: COLUMNS ROWS paint picture
  carp_sidecar.demo.real.client: TTLS pinging
  carp_sidecar.demo.real.host: Host
  carp_sidecar.demo.real.namespace: COMMAND_TIMEOUT_S Namespace NamespaceError enter_user_namespace leave_network wait_until
  carp_sidecar.demo.real.stage: real_stage
  carp_sidecar.demo.scenes: ADDRESS GROUP INTERVAL_S PATIENCE_S RANKS SCENES Scene SceneFailed Stage Unavailable new_story
  carp_sidecar.demo.screen: Audience Lines Screen audience wants_colour
  carp_sidecar.demo.simulated.host: Host Kernel Violation
  carp_sidecar.demo.simulated.network: Network Weather address_of origin_of
  carp_sidecar.demo.simulated.stage: SimulatedStage
  carp_sidecar.demo.simulated.world: CLIENT World
  carp_sidecar.demo.story: Event HostLine LOST NARRATOR Outcome PROBE_EVERY_S SOME_LOST Story
  carp_sidecar.device: Device apply_settings
  carp_sidecar.doctor.command: doctor
  carp_sidecar.doctor.diagnosis: Kind Report VIRTUAL_MACS diagnose
  carp_sidecar.doctor.exchange: ask_interface exchange
  carp_sidecar.event_text: LOUD_EVENTS describe_change describe_reason
  carp_sidecar.fence: Fence
  carp_sidecar.group: FENCE GroupRunner SYNC_GROUP
  carp_sidecar.group.addresses: Addresses
  carp_sidecar.group.breaker: Breaker contained
  carp_sidecar.group.carriers: CARRIER Carriers Verdict
  carp_sidecar.group.device: Device apply_settings
  carp_sidecar.group.health: CheckState HealthChecker OnChange
  carp_sidecar.group.health_http: Answer request server_name
  carp_sidecar.group.hooks: HookRunner
  carp_sidecar.group.lease: Lease
  carp_sidecar.group.mac_choice: MacChoice UNVERIFIED
  carp_sidecar.group.mismatches: Mismatches
  carp_sidecar.group.objections: Objections
  carp_sidecar.group.parking: Parking
  carp_sidecar.group.placement: HOST Placement
  carp_sidecar.group.reports: Reports
  carp_sidecar.group.route_keeper: RouteKeeper
  carp_sidecar.group.route_watch: RouteWatch
  carp_sidecar.group.runner: FENCE GroupRunner SYNC_GROUP
  carp_sidecar.group.state: GroupState
  carp_sidecar.group.statistics: Sighting Statistics
  carp_sidecar.group.subnet: Subnet lost_subnet own_networks usual_subnets
  carp_sidecar.group.succession: Succession
  carp_sidecar.group.wanted: Host OwnAddress Wanted mac_clash wanted_state without
  carp_sidecar.group.wire: Wire
  carp_sidecar.guardian: Cleanup Connection Orders close_early supervise
  carp_sidecar.guardian.link: GuardianLink
  carp_sidecar.guardian.supervisor: Cleanup Connection Orders close_early supervise
  carp_sidecar.guardian_link: GuardianLink
  carp_sidecar.health: CheckState HealthChecker OnChange
  carp_sidecar.hooks: HookRunner
  carp_sidecar.host.calico: Signpost found_before_the_node mac_obstacle
  carp_sidecar.host.fence: Fence
  carp_sidecar.host.host_ports: HostPorts
  carp_sidecar.host.host_services: HostServices
  carp_sidecar.host.interface: Interface Member
  carp_sidecar.host.route_record: RouteRecord
  carp_sidecar.host.servers: Servers udp_ports
  carp_sidecar.host.state_file: State StateDir StateDirInUse StateStore
  carp_sidecar.host.vhid_users: LISTEN_S VhidUser VhidUsers
  carp_sidecar.host_changes: HostChanges
  carp_sidecar.host_services: HostServices
  carp_sidecar.importer.command: import_files
  carp_sidecar.importer.lines: Line
  carp_sidecar.importer.output: write_configuration write_list write_secret
  carp_sidecar.importer.toml: Group write_groups
  carp_sidecar.interface: Interface Member
  carp_sidecar.keepalived.checks: Check read_process read_script
  carp_sidecar.keepalived.command: NO_INSTANCE NoInstance convert import_keepalived import_text
  carp_sidecar.keepalived.completion: complete
  carp_sidecar.keepalived.differences: explain is_unneeded
  carp_sidecar.keepalived.expansion: Line MAX_CHARACTERS NotKeepalived ReadFiles expand
  carp_sidecar.keepalived.groups: Group KEY_FILE Maker
  carp_sidecar.keepalived.instance: Instance OWNER Track link_track
  carp_sidecar.keepalived.report: Report
  carp_sidecar.keepalived.scripts: STATES action check_user command hook process_runs
  carp_sidecar.keepalived.statements: Statement parse
  carp_sidecar.keepalived.toml: write_groups
  carp_sidecar.keepalived.tracking: apply_tracks
  carp_sidecar.keepalived.translation: translate
  carp_sidecar.keepalived.values: Address demotion integer interface number read_address read_peer read_route read_rule seconds
    weight
  carp_sidecar.kernel.address_plan: AddressPlan Missing Sweep choose_advert_interface choose_interface find_device has_moved
    held moves others_in_subnet own_source own_subnets parked_removals plan_addresses refusal routes_of subnet_of sweep
  carp_sidecar.kernel.arp_sysctls: ArpSysctls
  carp_sidecar.kernel.bound_sockets: BoundSocket bound_sockets
  carp_sidecar.kernel.conntrack: ASSURED CLOSE_WAIT Connection Direction ESTABLISHED FIN_WAIT SEEN_REPLY TIME_WAIT TRANSLATED
    connections forget
  carp_sidecar.kernel.host_ports: HostPort read_host_ports
  carp_sidecar.kernel.links: Address Change ChangeKind Link Links
  carp_sidecar.kernel.macvlan: ArpSettings DEVICE_PREFIX DeviceAlias SYSCTLS device_name interface_of is_ours make make_signpost
    owner remove remove_marked set_down
  carp_sidecar.kernel.main_routes: default_gateway default_interfaces destinations_over lacks_ipv4_route
  carp_sidecar.kernel.netfilter: Netfilter attributes
  carp_sidecar.kernel.netlink: Netlink NetlinkFailed Task
  carp_sidecar.kernel.nft: FencedGroup HANDOVER OPEN Tables errnos
  carp_sidecar.kernel.nft_encoding: ACK APPEND CREATE DUMP Table Type attribute ct element expression goto lookup masked match
    message meta nested number payload registers text transaction verdict
  carp_sidecar.kernel.nft_portmap: Chain Exemptions IPTABLES_CHAIN NFTABLES_CHAIN
  carp_sidecar.kernel.reports: DELADDR DELLINK NEWADDR NEWLINK UNREADABLE address_of destination_of kind_of link_of settings_index_of
    split
  carp_sidecar.kernel.requests: FENCED_LIFETIME_S LIFETIME_S PROTOCOL_CARP Sysctl acknowledgements encode_address_add encode_address_del
    encode_device_sysctls encode_link_down encode_link_mtu encode_link_up encode_tentative_add encode_tentative_del numbered
    remaining_errno
  carp_sidecar.kernel.route_requests: NO_ROUTES RoutePlan plan_routes reply_table
  carp_sidecar.kernel.rule_sets: Nftables Pattern RuleSet legacy_iptables patterns_of policy_rules
  carp_sidecar.kernel.socket_options: attach doctor_filter drop_all frame_filter kernel_change_filter reply_filter tunnel_filter
    widen
  carp_sidecar.kernel.survey: Survey
  carp_sidecar.kernel.sysctls: Sysctls read_sysctl
  carp_sidecar.listeners: Listeners
  carp_sidecar.logs: Logs RejectedPackets configure iso_time log_change log_event
  carp_sidecar.mac_choice: MacChoice UNVERIFIED
  carp_sidecar.measurements: Histogram Measurements Step
  carp_sidecar.old_names: FIRST_METRICS_ADDRESS OLD_METRICS current_fence_name with_old_fields
  carp_sidecar.packets.announce: Announcer
  carp_sidecar.packets.frames: AdvertHeader ArpObjection ArpReply ArpRequest BROADCAST_MAC Frame GROUP_IPV4 GROUP_IPV6 GROUP_MAC_IPV4
    GROUP_MAC_IPV6 HOP_LIMIT LOW_DELAY NeighborAdvert PROTOCOL_CARP ReceivedAdvert arp_request decode_frame_untrusted frame_of_tunnel
    gratuitous_arp_reply gratuitous_arp_request ipv4_frame mac_from_bytes mac_to_bytes neighbor_solicitation unsolicited_neighbor_advert
  carp_sidecar.packets.mac_test: ALONE find_obstacle
  carp_sidecar.packets.names: look_up
  carp_sidecar.packets.ping: ping
  carp_sidecar.packets.probe: Prober Responder
  carp_sidecar.packets.sockets: CannotListen PacketSockets check_room join_solicited_nodes
  carp_sidecar.packets.templates: FrameTemplates forwards_ipv6 make_templates question_templates
  carp_sidecar.permissions: CannotShare give_to_group share_folder
  carp_sidecar.process: run
  carp_sidecar.route_keeper: RouteKeeper
  carp_sidecar.route_record: RouteRecord
  carp_sidecar.runtime.event_text: LOUD_EVENTS describe_change describe_reason
  carp_sidecar.runtime.logs: RejectedPackets configure iso_time log_change
  carp_sidecar.runtime.measurements: Histogram Measurements Step
  carp_sidecar.runtime.old_names: FIRST_METRICS_ADDRESS OLD_METRICS current_fence_name with_old_fields
  carp_sidecar.runtime.permissions: CannotShare give_to_group share_folder
  carp_sidecar.runtime.sandbox: HOMES SHIPPED SYSTEM Sandbox TEMPORARY folder_around paths_in read_sandbox
  carp_sidecar.runtime.subprocesses: Outcome run_program
  carp_sidecar.runtime.timers: IdleQueue Owner Timers URGENT_SLICE_S Urgency in_slices new_loop
  carp_sidecar.state_file: State StateDir StateDirInUse StateStore
  carp_sidecar.statistics: Sighting Statistics
  carp_sidecar.status: fence_status group_status interface_status interfaces sorted_interfaces vhids_in_use
  carp_sidecar.subprocesses: Outcome run_program
  carp_sidecar.sync_groups: SyncGroups
  carp_sidecar.timers: IdleQueue Owner Timers URGENT_SLICE_S Urgency in_slices new_loop
  carp_sidecar.vhid_users: LISTEN_S VhidUser VhidUsers
sidecar_json:
  check: groups notices problems side_effects
  check.problems[]: message place
  event config: event generation problems runs time
  event demotion: event excluded group interface time total vhid
  event transition: event from group interface master reason time to vhid
  hook: KUBECARP_FROM KUBECARP_GROUP KUBECARP_INTERFACE KUBECARP_MASTER KUBECARP_REASON KUBECARP_TIME KUBECARP_TO KUBECARP_VHID
  reload: generation loaded notices path problems refused
  status: config fence gate groups host_ports interfaces listening_s loop_lateness_s memory_blocks node pid started unreadable_kernel_messages
    version vhids_in_use
  status.config: generation loaded notices path problems refused
  status.fence: problem rebuilt table
  status.gate: problem rebuilt table
  status.groups[]: address_conflicts addresses adverts advskew demotion fence fitness health_checks id interface interface_state
    interval_s master masters_seen mode name other_owner parked peers preemption preemption_suspended priority provisional_s
    reason side_effects since since_s source split_brains state takeover_s transitions transitions_by_reason version vhid
    virtual_mac warnings wrong_key
  status.groups[].addresses[]: address held
  status.groups[].adverts: received rejected sent
  status.groups[].demotion: excluded reasons total
  status.groups[].demotion.reasons[]: amount name
  status.groups[].fence: active reason wanted
  status.groups[].health_checks[]: consecutive http_status message name passing
  status.groups[].master: advert_age_s advskew demotion id local source
  status.groups[].peers[]: advskew demotion generation id seen_s_ago source
  status.interfaces[]: addresses name state
stored:
  state.json: '{"sender_id": 9223372036854775813, "epoch": 41, "demotions": {"web": 128, "mail": null}, "virtual_macs": {},
    "old_metrics_port": false, "calico": false, "subnets": {}, "parked": []}'
  rendered:
    node: a
    state_dir: /var/lib/kubecarp-static
    metrics_address: 127.0.0.1:10115
    probe_port: 9113
    group:
    - name: web
      vhid: 7
      addresses: [10.77.0.100]
      advskew: 0
      advertisement_interval: 500ms
      mac_address: Interface
      detection: DeadTime
      preemption: {enabled: true, delay: 0s}
      health_checks:
      - name: web
        period: 4s
        timeout: 3s
        initial_delay: 2s
        tcp_socket: {port: 80}
      authentication: {mode: Strict, key_file: /etc/kubecarp/key}
  from the agent:
    node: a
    generation: 2
    metrics_address: 127.0.0.1:10112
    probe_port: 9112
    log_format: json
    group:
    - name: web
      vhid: 7
      addresses: [10.77.0.100]
      advskew: 0
      advertisement_interval: 500ms
      authentication: {mode: Strict, key: '0000000000000000000000000000000000000000000000000000000000000001'}
      mac_address: Interface
      preemption: {enabled: true, delay: 0s}
      health_checks:
      - name: web
        period: 4s
        timeout: 3s
        initial_delay: 2s
        tcp_socket: {port: 80}
      detection: DeadTime
      version: 5ff126f33709
  examples:
    examples/docker/sidecar.toml:
      group:
      - name: web
        vhid: 10
        addresses: [192.0.2.10]
        priority: 200
        authentication: {mode: Strict, key_file: /etc/kubecarp/key}
        health_checks:
        - name: web
          http_get: {port: 80, path: /}
          period: 1s
          timeout: 500ms
          failure_threshold: 3
          success_threshold: 2
    examples/gateway/gateway-1.toml:
      node: gateway-1
      group:
      - name: inside
        vhid: 1
        interface: eth0
        addresses: [10.0.0.1]
        priority: 200
        sync_group: gateway
        authentication: {mode: Strict, key_file: /etc/kubecarp/key}
        hook: [/etc/kubecarp/connections.sh]
        health_checks:
        - name: internet
          ping: {host: 203.0.113.1}
          period: 1s
          failure_threshold: 3
      - name: outside
        vhid: 2
        interface: eth1
        addresses: [203.0.113.10]
        priority: 200
        sync_group: gateway
        authentication: {mode: Strict, key_file: /etc/kubecarp/key}
    examples/gateway/gateway-2.toml:
      node: gateway-2
      group:
      - name: inside
        vhid: 1
        interface: eth0
        addresses: [10.0.0.1]
        priority: 100
        sync_group: gateway
        authentication: {mode: Strict, key_file: /etc/kubecarp/key}
        hook: [/etc/kubecarp/connections.sh]
        health_checks:
        - name: internet
          ping: {host: 203.0.113.1}
          period: 1s
          failure_threshold: 3
      - name: outside
        vhid: 2
        interface: eth1
        addresses: [203.0.113.10]
        priority: 100
        sync_group: gateway
        authentication: {mode: Strict, key_file: /etc/kubecarp/key}
    examples/routers/router-002.toml:
      node: router-002
      group:
      - name: intranet
        vhid: 1
        interface: vmx0
        addresses: [172.27.27.13]
        advskew: 0
        advertisement_interval: 1s
        authentication: {mode: Strict, key_file: /etc/kubecarp/key}
        preemption: {enabled: true}
      - name: internet
        vhid: 2
        interface: vmx1
        addresses: [203.0.113.230]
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
        addresses: [172.27.27.13]
        advskew: 100
        advertisement_interval: 1s
        authentication: {mode: Strict, key_file: /etc/kubecarp/key}
        preemption: {enabled: true}
      - name: internet
        vhid: 2
        interface: vmx1
        addresses: [203.0.113.230]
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
        vhid: 7
        addresses: [10.77.0.100]
        advertisementInterval: 500ms
        authentication: {mode: Strict}
        macAddress: Interface
        preemption: {enabled: true, delay: 0s}
        peers: {mode: Multicast}
        healthChecks:
        - name: web
          period: 4s
          timeout: 3s
          initialDelay: 2s
          successThreshold: 1
          tcpSocket: {port: 80, host: 127.0.0.1}
          demotion: 128
          onFailure: Demote
        detection: DeadTime
        fence: Auto
        hostPorts: Open
        onCordon: HandOver
      status:
        observedGeneration: 1
        vhid: 7
        advertisementInterval: 500ms
        interval: 500ms
        addresses: [10.77.0.100]
        master: {node: a, since: '2026-09-21T14:13:20Z', interface: eth0}
        transitions: 1
        memberCount: 1
        readyCount: 1
        summary: {addresses: 10.77.0.100, members: 1/1}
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
          vhid: 7
          addresses: [10.77.0.100]
          advskew: 0
          advertisementInterval: 500ms
          authentication: {mode: Strict, secretName: kubecarp-key-web, owner: uid-2, sign: key-1}
          macAddress: Interface
          preemption: {enabled: true, delay: 0s}
          healthChecks:
          - name: web
            period: 4s
            timeout: 3s
            initialDelay: 2s
            tcpSocket: {port: 80}
          detection: DeadTime
          version: 5ff126f33709
        keys: {version: 8621b065f766b301, sealed: '["public key of a", [["uid-2", "key-1", "0000000000000000000000000000000000000000000000000000000000000001"]]]'}
      status:
        observedGeneration: 2
        agent: {version: 0.1.0, publicKey: public key of a}
        sidecar: {running: true}
        interfaces:
        - name: eth0
          state: Up
          addresses: [10.77.0.1/24]
        groups:
        - name: web
          version: 5ff126f33709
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
  private.key: 000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f
  sealed keys: {version: 9e76a6c71fceec5c, sealed: cOk2as8sxHyQUuoYJuNmdpNz0plraCFP1VDYeB0pzAeS1FfkAFBI1LIqS9B2aaIcKUjKxFcOv6MDNsEM6jg7jyW25oUlUG8RsiozhEjPPmOFmdnHV4+F7pOvUsQiHRCA7oX9qYSmJMiiEQ+KeqLGLqXyN5Di4d1KIsN8akqxgVRY6l0z+n30Yw==}
