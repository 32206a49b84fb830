# What 0.4.0 offered and stored. Written by record.py.
definitions:
  v1alpha1 CarpGroup: apiVersion:string kind:string metadata:object spec:object status:object
  v1alpha1 CarpGroup columns: Addresses Age Interval Master Members Mode Next Ready Reason Since Successor Transitions VHID
  v1alpha1 CarpGroup names: carp carpgroup carpgroups kubecarp
  v1alpha1 CarpGroup.spec: addresses[]:string advertisementInterval:string authentication:object detection=DeadTime detection=Probe
    fence=Auto fence=Lifetime fence=Required healthChecks[]:object hostPorts=Closed hostPorts=Open interface:object macAddress=Auto
    macAddress=Interface macAddress=Virtual network:object nodePorts=Closed nodePorts=Open nodeSelector:object onCordon=HandOver
    onCordon=Keep peers:object preemption:object priorities[]:object requiredChecks:integer resetAfter:string suspicion:boolean
    syncGroup:string vhid:integer virtualMAC:boolean
  v1alpha1 CarpGroup.spec.authentication: dialect=Common dialect=OpenBSD mode=Compatible mode=Strict secretRef:object
  v1alpha1 CarpGroup.spec.authentication.secretRef: name:string
  v1alpha1 CarpGroup.spec.healthChecks[]: demotion:integer exec:object failureThreshold:integer httpGet:object initialDelay:string
    initialDelaySeconds:integer link:object name:string onFailure=Demote onFailure=Exclude period:string periodSeconds:integer
    ping:object restartGrace:string successThreshold:integer tcpSocket:object timeout:string timeoutSeconds:integer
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
    macAddress:string name:string network:object nodePortRanges[]:string nodePorts:string peers:object preemption:object requiredChecks:integer
    resetAfter:string servicePorts[]:string suspicion:boolean syncGroup:string version:string vhid:integer virtualMAC:boolean
  v1alpha1 CarpNode.spec.groups[].authentication: accept[]:string dialect:string mode:string owner:string secretName:string
    sign:string
  v1alpha1 CarpNode.spec.groups[].handover: force:boolean id:string requestedAt:string to:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[]: demotion:any exec:object failureThreshold:integer httpGet:object initialDelay:string
    link:object name:string period:string ping:object restartGrace:string successThreshold:integer tcpSocket:object timeout:string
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
    kubeProxyPort:integer observedGeneration:integer outdatedView:string problems[]:string rollCall:integer sidecar:object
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
    fence=Required healthChecks[]:object hostPorts=Closed hostPorts=Open interface:object macAddress=Auto macAddress=Interface
    macAddress=Virtual network:object nodePorts=Closed nodePorts=Open nodeSelector:object onCordon=HandOver onCordon=Keep
    peers:object preemption:object resetAfter:string
  v1alpha1 CarpPool.spec.group.healthChecks[]: demotion:integer exec:object failureThreshold:integer httpGet:object initialDelay:string
    initialDelaySeconds:integer link:object name:string onFailure=Demote onFailure=Exclude period:string periodSeconds:integer
    ping:object restartGrace:string successThreshold:integer tcpSocket:object timeout:string timeoutSeconds:integer
  v1alpha1 CarpPool.spec.group.healthChecks[].exec: command[]:string
  v1alpha1 CarpPool.spec.group.healthChecks[].httpGet: host:string httpHeaders[]:object path:string port:integer scheme=HTTP
    scheme=HTTPS serverName:string statuses[]:integer
  v1alpha1 CarpPool.spec.group.healthChecks[].httpGet.httpHeaders[]: name:string value:string
  v1alpha1 CarpPool.spec.group.healthChecks[].link: interface:string
  v1alpha1 CarpPool.spec.group.healthChecks[].ping: host:string interface:string
  v1alpha1 CarpPool.spec.group.healthChecks[].tcpSocket: host:string port:integer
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
  values.agent: 'affinity:null affinity:object extraArgs[]:string extraEnv[]:object hostPath:string kubeProxyPort:integer
    kubeProxyPort:null logLevel=debug logLevel=error logLevel=info logLevel=warning metricsHost= metricsHost=0.0.0.0 metricsHost=127.0.0.1
    metricsHost=:: metricsHost=None metricsPort:integer nodeSelector:null nodeSelector:object podAnnotations:null podAnnotations:object
    podLabels:null podLabels:object priorityClassName:null priorityClassName:string resources:null resources:object seLinuxOptions:null
    seLinuxOptions:object serviceAccount:object terminationGracePeriodSeconds:integer terminationGracePeriodSeconds:null tolerations[]:object
    updateStrategy:null updateStrategy:object'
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
    interface interface_pattern mac_address mac_address=Auto mac_address=Interface mac_address=Virtual name network node_port_ranges
    node_ports node_ports=Closed node_ports=Open peers preemption prepare priority required_checks reset_after routes rules
    service_ports suspicion sync_group version vhid virtual_mac
  group.authentication: accept_key_files accept_keys dialect dialect=Common dialect=OpenBSD key key_file mode mode=Compatible
    mode=Strict
  group.health_checks: demotion demotion=Exclude exec failure_threshold http_get initial_delay link name period ping restart_grace
    success_threshold tcp_socket timeout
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
    --gone-after= --help --kube-proxy-port= --log-level= --log-level=debug --log-level=error --log-level=info --log-level=warning
    --metrics-address= --namespace= --node-ip= --node= --server= --sidecar-metrics-address= --sidecar-probe-port= --token-file=
    -c= -h -s=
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
  kubectl carp drain: --api-exit-code= --context= --help --kubeconfig= --move --namespace= --operator-namespace= --output=
    --simulate --timeout= --wait -n= -o= -o=json -o=table -o=yaml node=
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
  kubectl carp static-pod: --force --help --image= --interface= --no-etcd-check --port= --root= --selinux --vhid= addresses=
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
  carp_client_connections: (gauge) group
  carp_client_list_state: (gauge) group state
  carp_clients_evicted: (counter) group
  carp_clients_woken: (counter) group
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
    DEFAULT_STATE_DIR Detection Dialect Exec(*,command) Fence GroupConfig(*,name,vhid,addresses,interface=,interface_pattern=,advskew=,advertisement_interval_s=,authentication=,mac_address=,preemption=,peers=,health_checks=,required_checks=,sync_group=,subnets=,routes=,rules=,network=,advert_interface=,ignore_carrier=,detection=,demotion=,hook=,prepare=,fence=,host_ports=,node_ports=,node_port_ranges=,service_ports=,reset_after_s=,version=,written=)
    HealthCheck(*,name,action,period_s=,timeout_s=,initial_delay_s=,success_threshold=,failure_threshold=,demotion=,restart_grace_s=)
    HostPorts HttpGet(*,port,host=,path=,scheme=,headers=,statuses=,server_name=) LinkUp(*,interface) MacAddress Mode Network(*,subnets=,routes=)
    NodePorts PeerMode Peers(*,mode=,addresses=) Ping(*,host,interface=) Preemption(*,enabled=,delay_s=) SHORTEST_FENCED_S
    SHORTEST_GATED_S SHORTEST_RESET_AFTER_S SidecarConfig(*,groups=,node=,generation=,state_dir=,control_socket=,metrics_address=,probe_port=,log_format=,log_level=,written=,notices=)
    TcpSocket(*,port,host=) default_failure_threshold(action)
  config.Authentication: accept dialect key mode
  config.Detection: DEAD_TIME PROBE
  config.Dialect: COMMON OPENBSD
  config.Exec: command
  config.Fence: AUTO LIFETIME REQUIRED
  config.GroupConfig: addresses advert_interface advertisement_interval_s advskew authentication demotion detection fence
    has_virtual_mac health_checks hook host_ports ignore_carrier interface interface_pattern mac_address may_be_fenced name
    network node_port_ranges node_ports peers preemption prepare priority required_checks reset_after_s routes rules service_ports
    silence_limit_s subnets sync_group version vhid virtual_mac_address written
  config.HealthCheck: action demotion failure_threshold initial_delay_s name period_s restart_grace_s success_threshold timeout_s
  config.HostPorts: CLOSED OPEN
  config.HttpGet: headers host path port scheme server_name statuses
  config.LinkUp: interface
  config.MacAddress: AUTO INTERFACE VIRTUAL
  config.Mode: COMPATIBLE STRICT
  config.Network: routes serves(self,address) subnets
  config.NodePorts: CLOSED OPEN
  config.PeerMode: MULTICAST UNICAST
  config.Peers: addresses mode
  config.Ping: host interface
  config.Preemption: delay_s enabled
  config.SidecarConfig: control_socket generation groups log_format log_level metrics_address node notices probe_port state_dir
    written
  config.TcpSocket: host port
  config_agent: AgentConfigResult(*,config,problems=,refused=) Reading(*,config,problems=,refused=) read_agent_document(document,*,load_key,running=,allow_exec=)
  config_agent.AgentConfigResult: config problems refused
  config_agent.Reading: config problems refused
  config_kinds: Choice(values) Duration(endless=) Flag() Kind ListOf(item,most=,least=) Number(lowest,highest) Old(field,kind,translate,key=)
    OldSpelling(field,kind,translate,key=) Reach Scope Setting(key,kind,meaning,reach=,*,left_out=,filled_in=,dispensable=,part_of=,old=)
    Table(shape,*settings) Text(longest=,pattern=,complaint=,shortest=)
  config_kinds.Duration: endless
  config_kinds.ListOf: item least most
  config_kinds.Number: highest lowest
  config_kinds.Old: field key kind translate
  config_kinds.OldSpelling: field key kind translate
  config_kinds.Reach: CARP_GROUP CARP_NODE CARP_POOL FILE
  config_kinds.Scope: CARP_GROUP CARP_NODE CARP_POOL FILE
  config_kinds.Setting: attribute dispensable field filled_in key kind left_out meaning old part_of reach
  config_kinds.Table: default(self,setting) requires(self,setting) within(self,reach)
  config_kinds.Text: complaint longest pattern shortest
  config_probes: read_health_checks(group)
  config_reader: LoadKey find_clashes(groups) how_to_get_a_key(file=) pattern_problem(pattern) read_document(document,*,load_key)
    read_group(fields,load_key) read_health_checks(group) read_key(data,mode) read_settings(top,groups)
  config_table: ACTIONS AUTHENTICATION GROUP HEALTH_CHECK HTTP_GET MAX_ADDRESSES MAX_PATTERN MAX_SERVICE_PORTS NETWORK NEVER
    PEERS
  config_writer: WriteKeys camel(document) group_to_document(group) key_texts(group) snake(document) to_document(config,keys)
    write_value(value,kind)
  conflict: ConflictDetector(engine) DEFEND_INTERVAL_S
  conflict.ConflictDetector: claimed(self,mac,now) evaluate(self,now) judge(self,now) next_timer(self)
  counter: Budgets(rate_per_s,burst,gap_s=) Counter(epoch) Identity(sender_id,epoch) TokenBucket(rate_per_s,burst,gap_s=)
  counter.Budgets: take(self,name,now)
  counter.Counter: epoch jump_past(self,remembered) next(self) presigned_bow_out(self) value
  counter.Identity: epoch for_group(self,name) sender_id
  counter.TokenBucket: take(self,now)
  demotion: Demotions()
  demotion.Demotions: fitness fitness_of(self,name) items(self) own_fitness set(self,name,amount,fitness=)
  document: Fields(table,place,problems) Problems(*,ignore_unknown=) format_duration_s(seconds) is_name(value) parse_duration_s(text)
  document.Fields: boolean(self,key,*,default) choice(self,key,default,choices) duration_s(self,key,default_s) has(self,key)
    ignore(self,*keys) integer(self,key,default,lowest,highest) integers(self,key,lowest,highest) is_text(self,key) name(self,key)
    problem(self,key,message) refuse_unknown(self) respell(self,old,new,value) table(self,key) tables(self,key) text(self,key,default)
    texts(self,key) written
  document.Problems: add(self,place,message)
  durations: format_duration_s(seconds) parse_duration_s(text)
  effects: AddAddresses(request,limit_s) AddressConflict(owner) AddressesFree() AddressesHeld(took_s=) Announce() DemotionChanged(total,excluded)
    Effect IdentityChanged(epoch,twin) LeaveToSuccessor() MasterDead(source,reason,silent_since) PacketRejected(reason,source,detail=)
    Prepare() ProbeAddress() ProbeMaster(source) Reason ReleaseAddresses() RemoveAddresses(request) ReportProblem(sentence,severe=)
    SplitBrain(source,won,race=) State StateChanged(old,new,reason) SuccessorReady(successor_id,problem=) TakeAddresses()
    Trouble(sentence,severe=)
  effects.AddAddresses: limit_s request
  effects.AddressConflict: owner
  effects.AddressesHeld: took_s
  effects.DemotionChanged: excluded total
  effects.IdentityChanged: epoch twin
  effects.MasterDead: reason silent_since source
  effects.PacketRejected: detail reason source
  effects.ProbeMaster: source
  effects.Reason: ADDRESS_FAILED BETTER_MASTER CLOSED EXCLUDED LINK_DOWN LINK_UP MASTER_BOWED_OUT MASTER_DEMOTED MASTER_HOST_DEAD
    MASTER_PROCESS_DEAD MASTER_TIMED_OUT NOBODY_THERE NO_SUCCESSOR PARKED_ELSEWHERE PREEMPTED_WORSE REQUESTED STALLED STARTED
    SUCCESSOR_HEARD
  effects.RemoveAddresses: request
  effects.ReportProblem: sentence severe
  effects.SplitBrain: race source won
  effects.State: BACKUP HANDOVER INIT MASTER holds_addresses
  effects.StateChanged: new old reason
  effects.SuccessorReady: problem successor_id
  effects.Trouble: sentence severe
  election: DEMOTED_ADVSKEW Demotions() Rank(advbase,advskew,demotion=,sender_id=,provisional_s=,fitness=) Standing(advbase,advskew,demotion=,sender_id=,provisional_s=,fitness=)
    TRANSITIONS Takeover(at,reason,noticed_at,held=) as_backup(mine,theirs,mode,preempt,tolerated=) as_master(mine,theirs,mode,dialect)
    gives_way(mine,theirs,mode,dialect) is_valid_transition(state,reason) may(state,reason) next_state(state,reason) own_rank(config,demotion,sender_id,fitness=)
    own_standing(config,demotion,sender_id,fitness=) should_step_down(mine,theirs,mode,dialect) step_down_reason(mine,theirs,mode,dialect)
    takeover_reason(mine,theirs,mode,preempt,tolerated=)
  election.Demotions: fitness fitness_of(self,name) items(self) own_fitness set(self,name,amount,fitness=)
  election.Rank: advbase advskew demotion fitness is_bow_out provisional_s sender_id
  election.Standing: advbase advskew demotion fitness is_bow_out provisional_s sender_id
  election.Takeover: at held noticed_at reason
  engine: Engine(config,identity,random_bits)
  engine.Engine: address_answered(self,owner) addresses_failed(self,now) addresses_lost(self,now) call_backups(self,now) close(self,now,successor_id=)
    closed count_fitness(self,counts) handle_timer(self,now) handover(self,now,successor_id=,*,force=) is_signed_untrusted(self,data,source,destination)
    learn_of_death(self,dead,now) lease_ends_at(self,now) link_changed(self,up,now) next_effect(self) next_timer(self) packets_sent(self,now)
    packets_to_send(self) prepare(self,now,successor_id=,demotion=) prepared(self,*,ready) presigned_bow_out(self) presigned_bow_outs(self,now)
    provisional_s(self,now) questions_changed(self) receive_packet(self,data,origin,now) receive_probe_answer(self,answer,source,now)
    reconfigure(self,config,now) restraint set_demotion(self,name,amount,now,fitness=) solicit_other_masters(self,now) start(self,now,up_since=)
    would_yield(self,now) yield_to(self,owner,now)
  errors: BadPacket(reason,detail=) CarpError ConfigError(problems) Problem(place,message)
  errors.Problem: message place
  failure_detector: FailureDetector(source) ProbeAnswer
  failure_detector.FailureDetector: confirms(self,verdict,silent_since) forget_answers(self) handle_timer(self,now) next_timer(self)
    process_answered receive_advert(self,interval_s,now) receive_probe_answer(self,answer) silent_since
  failure_detector.ProbeAnswer: HOST_ANSWERED PORT_UNREACHABLE PROCESS_ANSWERED
  fields: Fields(table,place,problems) Problems(*,ignore_unknown=) format_duration_s(seconds) parse_duration_s(text)
  fields.Fields: boolean(self,key,*,default) choice(self,key,default,choices) duration_s(self,key,default_s) has(self,key)
    ignore(self,*keys) integer(self,key,default,lowest,highest) integers(self,key,lowest,highest) is_text(self,key) name(self,key)
    problem(self,key,message) refuse_unknown(self) respell(self,old,new,value) table(self,key) tables(self,key) text(self,key,default)
    texts(self,key) written
  fields.Problems: add(self,place,message)
  fitness: FAILING_DEMOTION Fitness SERIOUS fitness_of_checks(failing,recovering) handover_error(master,successor,demotion,name,*,prepares)
    handover_obstacle(master,successor,demotion,name,*,prepares) is_fitter(one,other) of_checks(failing,recovering) worst(causes)
  fitness.Fitness: ABLE FAILING LIMITED RECOVERING UNREACHABLE describe(self,member) is_about_host is_unable level named(name)
  health: HealthStatus Standing Thresholds(success_threshold,failure_threshold) health_demotions(standings,required,*,demoted)
    health_fitness(standings,demotions)
  health.HealthStatus: FAILING PASSING RECOVERING UNKNOWN
  health.Standing: FAILING PASSING RECOVERING UNKNOWN
  health.Thresholds: is_recovering observe(self,passed,now) recovered_at
  heard: Heard(kind,trust,rank,interval_s,master_for_s=,challenge=,peer_id=,generation=,is_delayed=) Kind MasterSeen(source,rank,seen_at,other_source=)
    Origin(source,destination,ttl,own_address=,mac=) Trust
  heard.Heard: challenge generation interval_s is_bid is_delayed kind master_for_s peer_id rank trust
  heard.Kind: ADVERT NOTICE PREPARE PREPARED PREPARING SOLICIT UNPREPARED
  heard.MasterSeen: followed_by(self,advert) other_source rank seen_at sends_from(self,source) source
  heard.Origin: destination mac own_address source ttl
  heard.Trust: FRESH STALE UNKNOWN
  host_port: parse_host_port(text)
  interop: doubtful_settings(config) interop_warnings(config) rank_warnings(config,master)
  key_case: camel(document) camel_key(key) snake(document)
  messages: Kind MasterSeen(source,rank,seen_at,other_source=) Message(kind,trust,rank,interval_s,master_for_s=,challenge=,peer_id=,generation=,is_delayed=)
    Origin(source,destination,ttl,own_address=,mac=) Trust
  messages.Kind: ADVERT NOTICE PREPARE PREPARED PREPARING SOLICIT UNPREPARED
  messages.MasterSeen: followed_by(self,advert) other_source rank seen_at sends_from(self,source) source
  messages.Message: challenge generation interval_s is_bid is_delayed kind master_for_s peer_id rank trust
  messages.Origin: destination mac own_address source ttl
  messages.Trust: FRESH STALE UNKNOWN
  mismatch: has_two_digests(config) search_untrusted(config,data,origin,*,is_accepted=)
  output: escape_unencodable(*streams) json_text(document,*,indent=) printable(text) shell_quote(text) shell_word(text) write_document(text)
  ownership: AddressState KERNEL KERNEL_DEMOTION_NAME Ownership(engine) Possession TRANSITIONS
  ownership.AddressState: DROPPING FREE HELD TAKING YIELDING
  ownership.Ownership: added(self,request,now,refusal=,*,some_held=) advertised(self,now,error=,received=) answers(self,address,now)
    changed(self,now,*,more) claimed(self,mac,now) handle_timer(self,now) is_silent is_using_addresses lost(self,what,now)
    next_effect(self,now) next_timer(self) packets_to_send(self) reconsider(self,now) removed(self,request,now,*,failed=)
    stop_yielding(self,now) warning(self,now)
  ownership.Possession: DROPPING FREE HELD TAKING YIELDING
  packet: BOW_OUT HEADER_LENGTH Header(vhid,advskew,advbase,demotion,counter,digest=) PROTOCOL checksum(data) decode_untrusted(data,*,source=,destination=)
    looks_like_vrrp_untrusted(data) signed_part(data) with_digest(unsigned,digest)
  packet.Header: advbase advskew counter demotion digest encode(self,trailer=) is_bow_out unsigned(self) vhid
  patterns: pattern_problem(pattern)
  ports: DEFAULT_NODE_PORTS PROTOCOL_NUMBERS PortRange(first,last) ServicePorts(address,protocol,ports) parse_port_range(text)
    parse_service_ports(text)
  ports.PortRange: first includes(self,port) last
  ports.ServicePorts: address ports protocol
  preemption: FORCED_S PROVISIONAL_S PreemptionHoldOff(handed_over=,successor_demotion=,refused_until=,up_since=,steady_since=,waits_for_first=,_refused_s=,patient_until=,forced_until=,_is_successor_demoted=,_successor=)
    Restraint(handed_over=,successor_demotion=,refused_until=,up_since=,steady_since=,waits_for_first=,_refused_s=,patient_until=,forced_until=,_is_successor_demoted=,_successor=)
    Suspension
  preemption.PreemptionHoldOff: became_master(self) doubtful_until(self,reason,now) forced_until handed_over lift(self) master_advertised(self,source,rank,now)
    may_correct(self,vacant_since,now) may_preempt(self,config,provisional_master,healthy_s,now) overlooks_fitness(self,now)
    patient_until refused(self,now) refused_until steady_since succeeded_by(self,demotion,*,is_synced) successor_demotion
    suspension(self,delay_s,now) tolerated_demotion(self,own,now) up_since waits_for_first
  preemption.Restraint: became_master(self) doubtful_until(self,reason,now) forced_until handed_over lift(self) master_advertised(self,source,rank,now)
    may_correct(self,vacant_since,now) may_preempt(self,config,provisional_master,healthy_s,now) overlooks_fitness(self,now)
    patient_until refused(self,now) refused_until steady_since succeeded_by(self,demotion,*,is_synced) successor_demotion
    suspension(self,delay_s,now) tolerated_demotion(self,own,now) up_since waits_for_first
  preemption.Suspension: ADDRESS_FAILED DELAY HANDOVER
  preparation: Assignment(master_id,master_for_s,answer) PREPARE_LIMIT_S Preparation(rank,master_for_s,successor_id,now) SuccessorProgress(master_id,master_for_s,answer)
  preparation.Assignment: answer is_for(self,question) master_for_s master_id
  preparation.Preparation: handle_timer(self,now) next_timer(self) receive(self,answer,source,now)
  preparation.SuccessorProgress: answer is_for(self,question) master_for_s master_id
  rate_limit: Budgets(rate_per_s,burst,gap_s=) KeyedTokenBucket(rate_per_s,burst,gap_s=) TokenBucket(rate_per_s,burst,gap_s=)
  rate_limit.Budgets: take(self,name,now)
  rate_limit.KeyedTokenBucket: take(self,name,now)
  rate_limit.TokenBucket: take(self,now)
  reason: Reason
  reason.Reason: ADDRESS_FAILED BETTER_MASTER CLOSED EXCLUDED LINK_DOWN LINK_UP MASTER_BOWED_OUT MASTER_DEMOTED MASTER_HOST_DEAD
    MASTER_PROCESS_DEAD MASTER_TIMED_OUT NOBODY_THERE NO_SUCCESSOR PARKED_ELSEWHERE PREEMPTED_WORSE REQUESTED STALLED STARTED
    SUCCESSOR_HEARD
  routes: MAIN_TABLE RULE_PRIORITY Route(*,to,via=,interface=,source=,table=,metric=,on_link=) Rule(*,table,source=,to=,interface=,mark=,priority=)
    parse_reply_route(text) parse_route(text) parse_rule(text) parse_subnet(text)
  routes.Route: interface metric on_link source table to via
  routes.Rule: interface mark priority source table to version
  sealed_keys: sealing_context(node)
  spelling: camel(document) snake(document)
  strict: Extension(kind,interval_ms,sender_id,generation,master_for_ms=,challenge=,answer=,peer_id=,peer_counter=,provisional_s=,fitness=)
    Peer(sender_id,counter,source,seen_at,advskew,demotion,generation,fitness=,last_advert=) StrictCodec(config,identity,random_bits,on_identity=)
  strict.Extension: answer challenge decode_untrusted(data) encode(self) fitness generation interval_ms kind master_for_ms
    peer_counter peer_id provisional_s sender_id
  strict.Peer: advskew counter demotion fitness generation last_advert note_advert(self,master_for_s,now) seen_at sender_id
    source
  strict.StrictCodec: advert(self,rank,master_for_s,now,answer_to=) bid(self,rank) bow_out(self,rank,successor_id) challenge(self,rank,doubted,now)
    challenge_newcomer(self,rank,message,now) has_signed(self,header,data) notice(self,rank,answer_to,was_master_for_s=) prepare(self,rank,master_for_s,successor_id,now)
    prepare_answer(self,kind,rank,question) presigned_bow_out(self,rank) question(self,rank,now,peer=) receive_untrusted(self,data,origin,now)
    reconfigure(self,config,now=) reply(self,rank,message,master_for_s,now)
  suspicion: Evidence Suspicion(source)
  suspicion.Evidence: HOST_ANSWERED PORT_UNREACHABLE PROCESS_ANSWERED
  suspicion.Suspicion: confirms(self,verdict,silent_since) forget_answers(self) handle_timer(self,now) next_timer(self) process_answered
    receive_advert(self,interval_s,now) receive_probe_answer(self,answer) silent_since
  sync_group: APART APART_DEMOTION MAX_ORDINARY_DEMOTION MOST_WHILE_ABLE SHARED SHARED_DEMOTION_NAME Situation(demotions,unable,is_master,follows,fitness=)
    SyncGroup() SyncedGroupState(demotions,unable,is_master,follows,fitness=) UNABLE UNABLE_DEMOTION shared_fitness(situations)
  sync_group.Situation: demotions fitness follows is_master unable
  sync_group.SyncGroup: shared_demotions(self,situations,interval_s,now)
  sync_group.SyncedGroupState: demotions fitness follows is_master unable
  tie: TIE_WAIT_S Tie() TieAction
  tie.Tie: is_open(self,now) receive_advert(self,rival,sources,dead_time_s,now)
  tie.TieAction: CHALLENGE STAY STEP_DOWN WAIT
  timeline: Failover(group,began,master,reason,moments,states) Moment(after_s,member,text,state=) TimelineEvent(after_s,member,text,state=)
    groups_in(lines) last_failover(group,logs)
  timeline.Failover: began group master moments reason states
  timeline.Moment: after_s member state text
  timeline.TimelineEvent: after_s member state text
  timeline_page: timeline_page(failover)
  timing: FOLLOW_UP_S HANDOVER_LIMIT_S PARKED_S RACE_S SOLICIT_COUNT SOLICIT_SPACING_S Timing(interval_s,advskew,skew_unit_s=,phase=,skewed_dead_time=)
    VERIFY_WAIT_S timing_of(config) widest_rank_delay_s(interval_s)
  timing.Timing: advert_interval_s(self,sent_advskew,master_interval_s=) advskew dead_time_s(self,master_interval_s) interval_s
    lease_s(self,state=) next_advert_at(self,sent_advskew,now) phase rank_delay_s(self,mine) skew_unit_s skewed_dead_time
    stall_limit_s
  turns: Bidding(not_before=,is_pending=,has_bid=) Vacancy(since,noticed_at,former_id,chosen_id=) bid_lead_s(interval_s) is_close(mine,advskew)
    may_collide(mine,peers,master_id)
  turns.Bidding: due_at(self,turn_at,interval_s) has_bid is_pending not_before outbid(self,interval_s,now) sent(self,interval_s,now)
  turns.Vacancy: chosen_id former_id is_settled(self,now) noticed_at since was_filled_by_worse(self,mine,advert,now)
  user_files: BadFile(path,sentence) MB UnreadableFile(path,sentence) read_bytes(path,limit,*,if_missing=) read_text(path,limit,*,stdin=,damaged=)
  user_text: MAX_DEPTH odd_characters(text,*,comments=) secret_bytes(data) secret_oddity(secret) secret_warning(secret) to_text(data,*,damaged=)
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
  status.groups[]: address_conflicts addresses adverts advskew client_list demotion fence fitness health_checks id interface
    interface_state interval_s master masters_seen mode name other_owner parked peers preemption preemption_suspended priority
    provisional_s reason side_effects since since_s source split_brains state takeover_s transitions transitions_by_reason
    version vhid virtual_mac warnings wrong_key
  status.groups[].addresses[]: address held
  status.groups[].adverts: received rejected sent
  status.groups[].client_list: backups connections evicted reason reset_after_s state woken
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
        - {type: Ready, status: 'True', lastTransitionTime: ''}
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
        rollCall: 0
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
  sealed keys: {version: 9e76a6c71fceec5c, sealed: Di3UYwS1Q0rzxtgcrsoFMwDWm6Z1t7jMgACb+hIcoXUL2JUChRkVRiFTuUSeHzigRjja4zt3Bat9IbAmDaUB03iURZle8Pmmbt4yKjU++dDVMA/5j7cfOxaMiswAHhfMymqIZqIANYmTh+TnpDhRxPSexhMxZVnI3EppnCpLlJCr5e9wQRZawg==}
