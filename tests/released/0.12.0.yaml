# What 0.12.0 offered and stored. Written by record.py.
definitions:
  v1alpha1 CarpGroup: apiVersion:string kind:string metadata:object spec:object status:object
  v1alpha1 CarpGroup columns: Addresses Age Interval Master Members Message Mode Ready Reason Services Since Successor Transitions
    VHID
  v1alpha1 CarpGroup names: carp carpgroup carpgroups kubecarp
  v1alpha1 CarpGroup.spec: addresses[]:string advertisementInterval:string authentication:object detection=DeadTime detection=Probe
    drainFor:string fence=Auto fence=Lifetime fence=Required healthChecks[]:object hostPorts=Closed hostPorts=Open interface:object
    macAddress=Auto macAddress=Interface macAddress=Virtual network:object nodePorts=Closed nodePorts=Open nodeSelector:object
    onCordon=HandOver onCordon=Keep peers:object preemption:object preferredNodes[]:object priorities[]:object requiredChecks:integer
    resetAfter:string suspicion:boolean syncGroup:string takeUsedAddresses:boolean udpReplyPorts[]:integer vhid:integer virtualMAC:boolean
  v1alpha1 CarpGroup.spec.authentication: dialect=Common dialect=OpenBSD mode=Compatible mode=Strict secretRef:object
  v1alpha1 CarpGroup.spec.authentication.secretRef: name:string
  v1alpha1 CarpGroup.spec.healthChecks[]: atVirtualIp:boolean demotion:integer dns:object exec:object failureThreshold:integer
    httpGet:object initialDelay:string initialDelaySeconds:integer link:object name:string onFailure=Demote onFailure=Exclude
    period:string periodSeconds:integer ping:object restartGrace:string successThreshold:integer tcpSocket:object timeout:string
    timeoutSeconds:integer
  v1alpha1 CarpGroup.spec.healthChecks[].dns: host:string name:string port:integer protocol=TCP protocol=UDP responseCodes[]:string
    type=A type=AAAA type=CNAME type=MX type=NS type=PTR type=SOA type=SRV type=TXT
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
  v1alpha1 CarpGroup.spec.preferredNodes[]: matchExpressions[]:object matchLabels:object
  v1alpha1 CarpGroup.spec.preferredNodes[].matchExpressions[]: key:string operator=DoesNotExist operator=Exists operator=In
    operator=NotIn values[]:string
  v1alpha1 CarpGroup.spec.priorities[]: node:string priority:integer
  v1alpha1 CarpGroup.status: addresses[]:string advertisementInterval:string apiAddressUnchecked:boolean conditions[]:object
    interval:string master:object memberCount:integer members[]:object next:string observedGeneration:integer prefix:object
    readyCount:integer spread:object successor:string summary:object transitions:integer unserved[]:object vhid:integer
  v1alpha1 CarpGroup.status.conditions[]: lastTransitionTime:string message:string observedGeneration:integer reason:string
    status=False status=True status=Unknown type:string
  v1alpha1 CarpGroup.status.master: interface:string node:string since:string
  v1alpha1 CarpGroup.status.members[]: advskew:integer demotion:integer fitness:string interface:string interfaceMac:boolean
    message:string node:string preference:integer priority:integer ready:boolean reason:string since:string state:string
  v1alpha1 CarpGroup.status.prefix: current:string former[]:string known[]:string message:string
  v1alpha1 CarpGroup.status.spread: addresses[]:string nodes[]:string tcpAddresses[]:string
  v1alpha1 CarpGroup.status.summary: addresses:string members:string message:string services:string
  v1alpha1 CarpGroup.status.unserved[]: message:string reason:string service:string
  v1alpha1 CarpNode: apiVersion:string kind:string metadata:object spec:object status:object
  v1alpha1 CarpNode columns: Age Generation Problem Running Sidecar Version
  v1alpha1 CarpNode names: carpnode carpnodes kubecarp
  v1alpha1 CarpNode.spec: groups[]:object keys:object omitMasterOf[]:string rollCall:integer
  v1alpha1 CarpNode.spec.groups[]: addresses[]:string advertisementInterval:string advskew:integer authentication:object demotion:integer
    detection:string drainFor:string fence:string handover:object healthChecks[]:object hostPorts:string interface:string
    interfacePattern:string loneUnicast:boolean macAddress:string name:string network:object nodePortRanges[]:string nodePorts:string
    peers:object preemption:object requiredChecks:integer resetAfter:string servicePorts[]:string suspicion:boolean syncGroup:string
    takeUsedAddresses:boolean udpReplyPorts[]:integer version:string vhid:integer virtualMAC:boolean
  v1alpha1 CarpNode.spec.groups[].authentication: accept[]:string dialect:string mode:string owner:string secretName:string
    sign:string
  v1alpha1 CarpNode.spec.groups[].handover: force:boolean id:string requestedAt:string to:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[]: atVirtualIp:boolean demotion:any dns:object exec:object failureThreshold:integer
    httpGet:object initialDelay:string link:object name:string period:string ping:object restartGrace:string successThreshold:integer
    tcpSocket:object timeout:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].dns: host:string name:string port:integer protocol:string responseCodes[]:string
    type:string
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
  v1alpha1 CarpNode.status: agent:object detour:object gateways[]:string groups[]:object heartbeat:object hostPorts[]:object
    interfaces[]:object kubeProxyNeedsIpv6:boolean kubeProxyPort:integer loggedWarnings[]:object observedGeneration:integer
    outdatedView:string problems[]:string rollCall:integer sidecar:object
  v1alpha1 CarpNode.status.agent: publicKey:string version:string
  v1alpha1 CarpNode.status.detour: active:boolean avoidedHosts[]:object cilium:boolean clusterIPs:boolean egress[]:object
    handoverWarnings[]:string hasAddresses:boolean isolated:boolean neighbors[]:string olderConnections:integer outdatedProxy:string
    ownAddresses[]:string probing:boolean problems[]:string reason:string reasonCode:string skippedServices[]:object spread[]:object
    translatedServices:integer unknownHosts[]:string
  v1alpha1 CarpNode.status.detour.avoidedHosts[]: name:string since:string state:string
  v1alpha1 CarpNode.status.detour.egress[]: address:string emptyBlocks[]:integer master:boolean message:string nodes[]:string
    portsUsedPercent:integer portsWanted:integer reason:string service:string
  v1alpha1 CarpNode.status.detour.skippedServices[]: name:string reason:string
  v1alpha1 CarpNode.status.detour.spread[]: addresses[]:string nodes[]:object note:string problem:string
  v1alpha1 CarpNode.status.detour.spread[].nodes[]: name:string reason:string slots:integer
  v1alpha1 CarpNode.status.groups[]: addressConflict:object addresses[]:object advskew:integer authenticationFailed:boolean
    clientList:object demotion:object draining:object fence:object fitness:string forwardingFault:string handover:object healthChecks[]:object
    interface:string interfaceMac:boolean interfaceState=Down interfaceState=Missing interfaceState=Up master:object mastersSeen:integer
    missingAddresses[]:string name:string parked:boolean reason:string servicesWithoutPods[]:string since:string source:string
    splitBrains:integer state=Backup state=Handover state=Init state=Master terminatingPodsServe:boolean transitions:integer
    unclaimedAddresses[]:object version:string vhid:integer warningCodes[]:string warnings[]:string
  v1alpha1 CarpNode.status.groups[].addressConflict: at:string mac:string
  v1alpha1 CarpNode.status.groups[].addresses[]: address:string held:boolean
  v1alpha1 CarpNode.status.groups[].clientList: reason:string state:string
  v1alpha1 CarpNode.status.groups[].demotion: excluded:boolean reasons[]:object total:integer
  v1alpha1 CarpNode.status.groups[].demotion.reasons[]: amount:integer name:string
  v1alpha1 CarpNode.status.groups[].draining: connections:integer reason:string reset:integer state:string
  v1alpha1 CarpNode.status.groups[].fence: active:string code:string reason:string
  v1alpha1 CarpNode.status.groups[].handover: id:string message:string result:string
  v1alpha1 CarpNode.status.groups[].healthChecks[]: httpStatus:integer message:string name:string passing:boolean
  v1alpha1 CarpNode.status.groups[].master: local:boolean source:string
  v1alpha1 CarpNode.status.groups[].unclaimedAddresses[]: address:string mac:string
  v1alpha1 CarpNode.status.heartbeat: periodSeconds:integer time:string
  v1alpha1 CarpNode.status.hostPorts[]: legacy:boolean port:integer protocol:string
  v1alpha1 CarpNode.status.interfaces[]: addresses[]:string deprecatedPrefixes[]:string name:string state:string vhidsInUse[]:integer
  v1alpha1 CarpNode.status.loggedWarnings[]: condition:string group:string lasting:boolean message:string program:string time:string
  v1alpha1 CarpNode.status.sidecar: running:boolean started:string version:string
  v1alpha1 CarpPool: apiVersion:string kind:string metadata:object spec:object status:object
  v1alpha1 CarpPool columns: Age Assigned Auto Message Outside Reason
  v1alpha1 CarpPool names: carppool carppools kubecarp
  v1alpha1 CarpPool.spec: addresses[]:string autoAssign:boolean group:object namespaceSelector:object priority:integer serviceSelector:object
    shareAcrossNamespaces:boolean spread=Nodes spread=None spread=TCP
  v1alpha1 CarpPool.spec.group: advertisementInterval:string detection=DeadTime detection=Probe fence=Auto fence=Lifetime
    fence=Required healthChecks[]:object hostPorts=Closed hostPorts=Open interface:object macAddress=Auto macAddress=Interface
    macAddress=Virtual network:object nodePorts=Closed nodePorts=Open nodeSelector:object onCordon=HandOver onCordon=Keep
    peers:object preemption:object preferredNodes[]:object resetAfter:string takeUsedAddresses:boolean
  v1alpha1 CarpPool.spec.group.healthChecks[]: atVirtualIp:boolean demotion:integer dns:object exec:object failureThreshold:integer
    httpGet:object initialDelay:string initialDelaySeconds:integer link:object name:string onFailure=Demote onFailure=Exclude
    period:string periodSeconds:integer ping:object restartGrace:string successThreshold:integer tcpSocket:object timeout:string
    timeoutSeconds:integer
  v1alpha1 CarpPool.spec.group.healthChecks[].dns: host:string name:string port:integer protocol=TCP protocol=UDP responseCodes[]:string
    type=A type=AAAA type=CNAME type=MX type=NS type=PTR type=SOA type=SRV type=TXT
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
  v1alpha1 CarpPool.spec.group.preferredNodes[]: matchExpressions[]:object matchLabels:object
  v1alpha1 CarpPool.spec.group.preferredNodes[].matchExpressions[]: key:string operator=DoesNotExist operator=Exists operator=In
    operator=NotIn values[]:string
  v1alpha1 CarpPool.spec.namespaceSelector: matchExpressions[]:object matchLabels:object
  v1alpha1 CarpPool.spec.namespaceSelector.matchExpressions[]: key:string operator=DoesNotExist operator=Exists operator=In
    operator=NotIn values[]:string
  v1alpha1 CarpPool.spec.serviceSelector: matchExpressions[]:object matchLabels:object
  v1alpha1 CarpPool.spec.serviceSelector.matchExpressions[]: key:string operator=DoesNotExist operator=Exists operator=In
    operator=NotIn values[]:string
  v1alpha1 CarpPool.status: assigned:integer conditions[]:object observedGeneration:integer outsideCount:integer outside[]:string
    prefix:object summary:string total:integer usedAddresses[]:object
  v1alpha1 CarpPool.status.conditions[]: lastTransitionTime:string message:string observedGeneration:integer reason:string
    status=False status=True status=Unknown type:string
  v1alpha1 CarpPool.status.prefix: current:string former[]:string known[]:string message:string
  v1alpha1 CarpPool.status.usedAddresses[]: address:string mac:string
helm_values:
  values: admissionPolicy:object agent:object apiServer:object commonLabels:null commonLabels:object crds:object detour:object
    extraObjects[]:object fullnameOverride:boolean fullnameOverride:integer fullnameOverride:null fullnameOverride:string
    global:null global:object groups:null groups:object image:object imagePullSecrets[]:object layout= layout=agent layout=node
    loadBalancer:object nameOverride:boolean nameOverride:integer nameOverride:null nameOverride:string networkPolicy:object
    node:object nodeLabels:object operator:object pools:null pools:object prometheus:object protectApiAddress:boolean protectApiAddress:null
    rbac:object serviceAccounts:object sidecar:object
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
  values.prometheus.prometheusRule.alerts: addressConflict:object agentFailing:object authenticationFailed:object clientListMissing:object
    egressFailing:object egressPortsNearlyFull:object flapping:object healthCheckFailing:object loopLag:object memberDown:object
    multipleMasters:object noAnswerAtVirtualIp:object noMaster:object operatorDown:object poolNearlyFull:object serviceWaiting:object
    unserved:object writeRefused:object
  values.prometheus.prometheusRule.alerts.addressConflict: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.agentFailing: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.authenticationFailed: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.clientListMissing: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.egressFailing: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.egressPortsNearlyFull: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.flapping: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.healthCheckFailing: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.loopLag: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.memberDown: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.multipleMasters: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.noAnswerAtVirtualIp: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.noMaster: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.operatorDown: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.poolNearlyFull: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.serviceWaiting: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.unserved: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.prometheusRule.alerts.writeRefused: enabled:boolean enabled:null labels:null labels:object
  values.prometheus.serviceMonitor: enabled:boolean enabled:null interval:string labels:null labels:object
  values.rbac: aggregate:boolean aggregate:null create:boolean create:null oldAgents:boolean oldAgents:null
  values.serviceAccounts: create:boolean create:null node:null node:string operator:null operator:string
  values.sidecar: allowExecChecks:boolean allowExecChecks:null extraArgs[]:string extraEnv[]:object metricsPort:integer probePort:integer
    resources:null resources:object seccompProfile:null seccompProfile:object
  values.sidecar.resources: claims[]:object limits:null limits:object requests:null requests:object
  values.sidecar.seccompProfile: localhostProfile:string type=Localhost type=RuntimeDefault
configuration:
  group: addresses advert_interface advertisement_interval advskew authentication demotion detection detection=DeadTime detection=Probe
    drain_for fence fence=Auto fence=Lifetime fence=Required health_checks hook host_ports host_ports=Closed host_ports=Open
    ignore_carrier interface interface_pattern lone_unicast mac_address mac_address=Auto mac_address=Interface mac_address=Virtual
    name network node_port_ranges node_ports node_ports=Closed node_ports=Open peers preemption prepare priority required_checks
    reset_after routes rules service_ports suspicion sync_group take_used_addresses udp_reply_ports version vhid virtual_mac
  group.authentication: accept_key_files accept_keys dialect dialect=Common dialect=OpenBSD key key_file mode mode=Compatible
    mode=Strict
  group.health_checks: at_virtual_ip critical demotion demotion=Exclude dns exec failure_threshold http_get initial_delay
    link name period ping restart_grace success_threshold tcp_socket timeout
  group.health_checks.dns: host name port protocol response_codes type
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
    --metrics-address= --node-ip= --node= --server= --sidecar-metrics-address= --sidecar-probe-port= --token-file= -c= -h
    -s=
  carp-detour: --help --version -h
  carp-detour run: --control-socket= --folder= --help --log-level= --log-level=debug --log-level=error --log-level=info --log-level=warning
    --reset-after= -h
  carp-operator: --help --version -h
  carp-operator crds: --directory= --help
  carp-operator run: --classless --help --kubeconfig= --leader-election --log-format= --log-format=auto --log-format=json
    --log-format=text --log-level= --log-level=debug --log-level=error --log-level=info --log-level=warning --mark-pods --metrics-address=
    --namespace= --no-classless --no-leader-election --no-services --node-labels --services --vhid-range=
  carp-sidecar: --help --version -h
  carp-sidecar check: --config= --help --output= --try -c= -h -o= -o=json -o=table file=
  carp-sidecar completion: --help -h shell= shell=bash shell=zsh
  carp-sidecar demo: --help --simulate -h
  carp-sidecar demote: --drain --exclude --help --output= --socket= -h -o= -o=json -o=table -s= amount= group=
  carp-sidecar doctor: --help --output= --vhid= --wait= -h -o= -o=json -o=table address=
  carp-sidecar handover: --drain --force --help --if-possible --no-wait --output= --socket= --to= -h -o= -o=json -o=table
    -s= group=
  carp-sidecar import: --config-id= --help --join --kubernetes --output= --passwords= -h -i= -o= file= more_files=
  carp-sidecar key: --help -h
  carp-sidecar reload: --help --output= --socket= -h -o= -o=json -o=table -s=
  carp-sidecar resign: --help --output= --socket= -h -o= -o=json -o=table -s= group=
  carp-sidecar run: --agent-group= --allow-exec --config= --help -c= -h file=
  carp-sidecar status: --check --help --output= --socket= -h -o= -o=json -o=name -o=table -o=wide -s= group=
  carp-sidecar timeline: --help --output= -h -o= -o=html -o=table group= logs=
  carp-sidecar undemote: --help --output= --socket= -h -o= -o=json -o=table -s= group=
  carp-sidecar version: --help -h
  carp-sidecar watch: --help --output= --socket= -h -o= -o=json -o=table -o=wide -s=
  kubectl carp: --api-exit-code= --as-group= --as-uid= --as= --certificate-authority= --client-certificate= --client-key=
    --cluster= --context= --help --insecure-skip-tls-verify --kubeconfig= --namespace= --operator-namespace= --request-timeout=
    --server= --tls-server-name= --user= --version -h -n= -s=
  kubectl carp balance: --api-exit-code= --as-group= --as-uid= --as= --certificate-authority= --client-certificate= --client-key=
    --cluster= --context= --dry-run --help --insecure-skip-tls-verify --kubeconfig= --namespace= --no-wait --operator-namespace=
    --request-timeout= --server= --timeout= --tls-server-name= --user= -n= -s= names=
  kubectl carp completion: --help shell= shell=bash shell=fish shell=kubectl shell=zsh
  kubectl carp describe: --api-exit-code= --as-group= --as-uid= --as= --certificate-authority= --client-certificate= --client-key=
    --cluster= --context= --help --insecure-skip-tls-verify --kubeconfig= --namespace= --operator-namespace= --output= --request-timeout=
    --server= --tls-server-name= --user= -n= -o= -o=json -o=table -o=yaml -s= group=
  kubectl carp doctor: --api-exit-code= --as-group= --as-uid= --as= --certificate-authority= --client-certificate= --client-key=
    --cluster= --context= --help --insecure-skip-tls-verify --kubeconfig= --namespace= --no-connect --operator-namespace=
    --request-timeout= --server= --tls-server-name= --user= -n= -s= address= nodes=
  kubectl carp drain: --api-exit-code= --as-group= --as-uid= --as= --certificate-authority= --client-certificate= --client-key=
    --cluster= --context= --help --insecure-skip-tls-verify --kubeconfig= --move --namespace= --operator-namespace= --output=
    --request-timeout= --server= --simulate --timeout= --tls-server-name= --user= --wait -n= -o= -o=json -o=table -o=yaml
    -s= node=
  kubectl carp handover: --api-exit-code= --as-group= --as-uid= --as= --certificate-authority= --client-certificate= --client-key=
    --cluster= --context= --force --help --insecure-skip-tls-verify --kubeconfig= --namespace= --no-wait --operator-namespace=
    --request-timeout= --server= --timeout= --tls-server-name= --to= --user= -n= -s= group=
  kubectl carp import: --api-exit-code= --as-group= --as-uid= --as= --certificate-authority= --client-certificate= --client-key=
    --cluster= --context= --filename= --help --insecure-skip-tls-verify --kubeconfig= --namespace= --operator-namespace= --request-timeout=
    --server= --tls-server-name= --user= -f= -n= -s=
  kubectl carp maintenance: --api-exit-code= --as-group= --as-uid= --as= --certificate-authority= --client-certificate= --client-key=
    --cluster= --context= --help --insecure-skip-tls-verify --kubeconfig= --namespace= --no-wait --operator-namespace= --request-timeout=
    --server= --timeout= --tls-server-name= --user= -n= -s= node= switch= switch=off switch=on
  kubectl carp reassign: --all --api-exit-code= --as-group= --as-uid= --as= --certificate-authority= --client-certificate=
    --client-key= --cluster= --context= --dry-run --help --insecure-skip-tls-verify --kubeconfig= --namespace= --no-wait --operator-namespace=
    --request-timeout= --server= --timeout= --tls-server-name= --user= -n= -s= services=
  kubectl carp render: --config-dir= --filename= --for= --format= --format=json --format=toml --help --image= --key-file=
    --mac-address= --mac-address=Auto --mac-address=Interface --mac-address=Virtual --metrics-address= --node-file= --node=
    --output= --probe-port= --selinux --state-dir= --static-pod -f= -o=
  kubectl carp rotate-key: --api-exit-code= --as-group= --as-uid= --as= --certificate-authority= --client-certificate= --client-key=
    --cluster= --context= --help --insecure-skip-tls-verify --kubeconfig= --namespace= --no-wait --operator-namespace= --request-timeout=
    --server= --timeout= --tls-server-name= --user= -n= -s= group=
  kubectl carp static-pod: --drain-for= --force --help --image= --interface= --no-etcd-check --port= --root= --selinux --vhid=
    addresses=
  kubectl carp status: --api-exit-code= --as-group= --as-uid= --as= --certificate-authority= --check --client-certificate=
    --client-key= --cluster= --context= --help --insecure-skip-tls-verify --kubeconfig= --namespace= --operator-namespace=
    --output= --request-timeout= --server= --tls-server-name= --user= --watch -n= -o= -o=json -o=table -o=wide -o=yaml -s=
    -w groups=
  kubectl carp timeline: --api-exit-code= --as-group= --as-uid= --as= --certificate-authority= --client-certificate= --client-key=
    --cluster= --context= --help --insecure-skip-tls-verify --kubeconfig= --namespace= --operator-namespace= --output= --request-timeout=
    --server= --tls-server-name= --user= -n= -o= -o=html -o=table -s= group=
  kubectl carp version: --help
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
  carp_backup_fault: (gauge)
  carp_build_info: (gauge) python version
  carp_client_connections: (gauge) group
  carp_client_list_failing: (gauge) group
  carp_client_list_state: (gauge) group state
  carp_clients_evicted: (counter) group
  carp_clients_woken: (counter) group
  carp_config_generation: (gauge)
  carp_config_problems: (gauge)
  carp_demotion: (gauge) group
  carp_draining_connections: (gauge)
  carp_excluded: (gauge) group
  carp_fenced: (gauge) group
  carp_health_check_passing: (gauge) check group
  carp_hook_failed: (gauge)
  carp_interface_up: (gauge) group interface
  carp_last_advert_age_seconds: (gauge) group
  carp_loop_lateness_seconds: (histogram) le
  carp_masters_seen: (gauge) group
  carp_memory_blocks: (gauge)
  carp_operator_api_writes: (counter) kind result
  carp_operator_egress: (gauge) name reason
  carp_operator_group_members: (gauge) group
  carp_operator_group_parked: (gauge) group
  carp_operator_groups: (gauge) condition status
  carp_operator_last_reconcile_timestamp_seconds: (gauge)
  carp_operator_leader: (gauge)
  carp_operator_marking: (gauge)
  carp_operator_objects: (gauge) kind
  carp_operator_pod_marks: (counter) result
  carp_operator_pool_addresses: (gauge) pool state
  carp_operator_reconcile: (counter) result
  carp_operator_reconcile_duration_seconds: (histogram) le
  carp_operator_refused_writes: (gauge) kind
  carp_operator_services_waiting: (gauge) reason
  carp_operator_unserved: (gauge) group name reason
  carp_packets_rejected: (counter) group reason
  carp_split_brains: (counter) group
  carp_state: (gauge) group state
  carp_sync_group_apart: (gauge)
  carp_takeover_seconds: (histogram) group le
  carp_takeover_step_seconds: (histogram) le step
  carp_transitions: (counter) group reason
  carp_unreadable_kernel_messages: (counter)
  carp_virtual_ip_check_passing: (gauge)
  routes of the agent: /healthz /metrics /readyz
  routes of the operator: /healthz /metrics /readyz
  routes of the sidecar: /groups/intranet/master /healthz /metrics /readyz
cluster_names:
  alerts: KubecarpAddressConflict KubecarpAgentFailing KubecarpAuthenticationFailed KubecarpClientListMissing KubecarpEgressFailing
    KubecarpEgressPortsNearlyFull KubecarpFlapping KubecarpHealthCheckFailing KubecarpLoopLag KubecarpMemberDown KubecarpMultipleMasters
    KubecarpNoAnswerAtVirtualIp KubecarpNoMaster KubecarpOperatorDown KubecarpPoolNearlyFull KubecarpServiceWaiting KubecarpUnserved
    KubecarpWriteRefused
  annotations, labels and types: kubecarp.io/AddressAssigned kubecarp.io/Egress kubecarp.io/Spread kubecarp.io/Unserved kubecarp.io/addresses
    kubecarp.io/api-address-checked kubecarp.io/carp kubecarp.io/egress kubecarp.io/egress-destinations kubecarp.io/group
    kubecarp.io/handover kubecarp.io/handover-force kubecarp.io/handover-to kubecarp.io/key-ring kubecarp.io/maintenance kubecarp.io/mark
    kubecarp.io/marks-pods kubecarp.io/pool kubecarp.io/refused-writes kubecarp.io/reset-after kubecarp.io/rotate-key kubecarp.io/services
    kubecarp.io/share kubecarp.io/spread kubecarp.io/spread-addresses kubecarp.io/spread-tcp-addresses
kubectl_json:
  describe: addresses advertisementInterval events findings healthy master memberCount members mode name readyCount services
    successor transitions vhid
  describe.events[]: note reason time type
  describe.findings[]: level sentence word
  describe.master: doubt interface node since
  describe.members[]: demotion interface message node priority ready reason since state
  drain: moves node olderConnections safe shares stays unserved
  drain.moves[]: address from group note to
  drain.stays[]: group master note
  status: groups headline healthy nodes operator pods pools protections services
  status.groups[]: addresses advertisementInterval findings healthy master memberCount members mode name readyCount services
    successor transitions vhid
  status.groups[].findings[]: level sentence word
  status.groups[].master: doubt interface node since
  status.groups[].members[]: demotion interface message node priority ready reason since state
  status.nodes[]: cordoned findings maintenance name ready
  status.nodes[].findings[]: level sentence word
  status.operator: findings
  status.operator.findings[]: level sentence word
  status.protections: behindIngress newConnections openConnections waitingClients
  status.protections.behindIngress: reason state
  status.protections.newConnections: reason state
  status.protections.openConnections: reason state
  status.protections.waitingClients: reason state
  status.services[]: findings name
  status.services[].findings[]: level sentence word
library:
  api: AddAddresses(request,limit_s) AddressConflict(owner) AddressesFree() AddressesHeld(took_s=) Announce() AskMaster(source)
    Authentication(*,mode=,key=,accept=,dialect=) BadPacket(reason,detail=) CarpError ConfigError(problems) DemotionChanged(total,excluded)
    Demotions() Detection Dialect Effect ElectionStatus(decision,provisional_s,damping_pause_s,has_open_offer) Engine(config,identity,random_bits,*,now=)
    Fitness GroupConfig(*,name,vhid,addresses,interface=,interface_pattern=,advskew=,advertisement_interval_s=,authentication=,mac_address=,preemption=,peers=,health_checks=,required_checks=,sync_group=,subnets=,routes=,rules=,network=,advert_interface=,ignore_carrier=,take_used_addresses=,detection=,demotion=,hook=,prepare=,fence=,host_ports=,node_ports=,node_port_ranges=,service_ports=,udp_reply_ports=,reset_after_s=,drain_for_s=,lone_unicast=,version=,is_from_operator=,written=)
    Header(vhid,advskew,advbase,demotion,counter,digest=) HoldFacts(is_possible=,has_given_up=,contacts=) Identity(sender_id,epoch)
    IdentityChanged(epoch,twin) LeaveToSuccessor() MasterDead(source,reason,silent_since) MasterSeen(source,rank,seen_at,other_source=)
    Mode Origin(source,destination,ttl,own_address=,mac=,is_off_advert_link=) Ownership(engine) PROTOCOL PacketRejected(reason,source,detail=)
    PeerMode Peers(*,mode=,addresses=) Preemption(*,enabled=,delay_s=) Prepare() ProbeAddress() ProbeAnswer ProbeMaster(source,answered_since=)
    Problem(place,message) Rank(advbase,advskew,demotion=,sender_id=,provisional_s=,fitness=,claim=,is_holding=,full_demotion=)
    Reason ReleaseAddresses() RemoveAddresses(request) ReportProblem(sentence,severe=) RivalReported() SenderFacts(sources=,mac=,generation=)
    SharedPreemption(settings,has_master=) SidecarConfig(*,groups=,node=,generation=,state_dir=,control_socket=,metrics_address=,probe_port=,log_format=,log_level=,written=,notices=)
    SplitBrain(source,won,race=) State StateChanged(old,new,reason) SuccessorReady(successor_id,problem=) SyncGroupFacts(counts_fitness=,has_hook=,flapping_until=,is_first_elsewhere=)
    TakeAddresses() decode_untrusted(data,*,source=,destination=) key_texts(group) read_document(document,*,load_key) read_key(data,mode)
    to_document(config,keys)
  api.AddAddresses: limit_s request
  api.AddressConflict: owner
  api.AddressesHeld: took_s
  api.AskMaster: source
  api.Authentication: accept dialect key mode
  api.BadPacket: detail reason
  api.ConfigError: problems
  api.DemotionChanged: excluded total
  api.Demotions: excluded fitness fitness_of(self,name) is_in_sync_group items(self) own_fitness ranked_fitness set(self,name,amount,fitness=)
    total
  api.Detection: DEAD_TIME PROBE
  api.Dialect: COMMON OPENBSD
  api.ElectionStatus: damping_pause_s decision has_open_offer provisional_s
  api.Engine: address_answered(self,owner) addresses_failed(self,now) addresses_lost(self,now) asked_since await_mac(self,until)
    awaits_turn_after_death awaits_winner call_backups(self,now) client_seen(self,now) close(self,now,successor_id=) closed
    config demotions forgive_refusal(self) full_demotion handle_timer(self,now) handover(self,now,successor_id=,*,force=)
    has_direct_path hold hold_ends_at(self,now) hold_off is_signed_untrusted(self,data,source,destination) learn_of_death(self,dead,now)
    lease_ends_at(self,now) link_changed(self,up,now) master may_be_cut_off may_be_master may_return next_effect(self) next_timer(self)
    noticed_at object_to(self,address) overlap_ends_at packets_sent(self,now) packets_to_send(self) postpone_repetition(self,now)
    predecessor prepare(self,now,successor_id=,demotion=) prepared(self,*,ready) presigned_bow_outs(self,now) rank reason
    receive_packet(self,data,origin,now) receive_probe_answer(self,answer,source,now) reconfigure(self,config,now) reset_calibration(self)
    resume_preemption(self) resume_repetition(self,now) review_hold(self,facts,now) rival sender_facts sends_claim set_demotion(self,name,amount,now,fitness=)
    set_full_demotion(self,amount,now) set_sender(self,facts) set_sync_group(self,facts) set_unconfirmed_demotion(self,amount,now)
    settle(self,now) share_preemption(self,shared,now) sign_poll(self,nonce) sign_solicitation(self,now) signed_packet_at
    since solicit_other_masters(self,now) start(self,now,up_since=) state status(self,now) stop_offering(self) strict sync_facts
    use_sender_id(self,sender_id) was_asked would_yield(self,now) yield_to(self,owner,now)
  api.Fitness: ABLE FAILING LIMITED RECOVERING TIMING_OUT UNREACHABLE describe(self,member) is_about_host is_unable level
    named(name)
  api.GroupConfig: addresses advert_interface advertisement_interval_s advskew authentication demotion detection drain_for_s
    fence has_virtual_mac health_checks hold_s hook host_ports ignore_carrier interface interface_pattern is_from_operator
    is_never_by_default is_unicast lone_unicast looks_like_gateway mac_address may_be_fenced name network node_port_ranges
    node_ports peers preemption prepare priority required_checks reset_after_s routes rules service_ports silence_limit_s
    subnets sync_group take_used_addresses udp_reply_ports version vhid virtual_mac_address written
  api.Header: advbase advskew counter demotion digest encode(self,trailer=) is_bow_out unsigned(self) vhid
  api.HoldFacts: contacts has_given_up is_possible
  api.Identity: epoch for_group(self,name) for_synced_group(self,name) sender_id
  api.IdentityChanged: epoch twin
  api.MasterDead: reason silent_since source
  api.MasterSeen: followed_by(self,advert) other_source rank seen_at sends_from(self,source) source
  api.Mode: COMPATIBLE STRICT
  api.Origin: destination is_off_advert_link mac own_address source ttl
  api.Ownership: added(self,request,now,refusal=,*,some_held=) address_answered(self,mac,now) advertised(self,now,error=,received=)
    answers(self,address,now) changed(self,now,*,more) fenced handle_timer(self,now) is_at_rest is_silent is_using_addresses
    lost(self,what,now) next_effect(self,now) next_timer(self) packets_to_send(self) reconsider(self,now) refusal removed(self,request,now,*,failed=)
    set_fenced(self,*,is_fenced) state stop_yielding(self,now) took_s warning(self,now)
  api.PacketRejected: detail reason source
  api.PeerMode: MULTICAST UNICAST
  api.Peers: addresses mode
  api.Preemption: delay_s enabled
  api.ProbeAnswer: HOST_ANSWERED PORT_UNREACHABLE PROCESS_ANSWERED
  api.ProbeMaster: answered_since source
  api.Problem: group message place
  api.Rank: advbase advskew claim demotion fitness full_demotion is_bow_out is_holding provisional_s sender_id
  api.Reason: ADDRESS_FAILED BETTER_MASTER CLOSED EXCLUDED LINK_DOWN LINK_UP MASTER_BOWED_OUT MASTER_DEMOTED MASTER_HOST_DEAD
    MASTER_PROCESS_DEAD MASTER_TIMED_OUT NOBODY_THERE NO_SUCCESSOR PARKED_ELSEWHERE PREEMPTED_WORSE REQUESTED RETURNED STALLED
    STARTED SUCCESSOR_HEARD
  api.RemoveAddresses: request
  api.ReportProblem: sentence severe
  api.SenderFacts: generation mac sources
  api.SharedPreemption: has_master settings
  api.SidecarConfig: control_socket generation groups log_format log_level metrics_address node notices probe_port state_dir
    written
  api.SplitBrain: race source won
  api.State: BACKUP HANDOVER INIT MASTER holds_addresses
  api.StateChanged: new old reason
  api.SuccessorReady: problem successor_id
  api.SyncGroupFacts: counts_fitness flapping_until has_hook is_first_elsewhere
sidecar_json:
  check: groups notices problems side_effects
  check.problems[]: message place
  event config: event generation problems runs time
  event demotion: event excluded group interface time total vhid
  event transition: event from group interface master reason time to vhid
  hook: KUBECARP_FROM KUBECARP_GROUP KUBECARP_INTERFACE KUBECARP_MASTER KUBECARP_REASON KUBECARP_TIME KUBECARP_TO KUBECARP_VHID
  reload: changes generation loaded notices path problems refused
  status: config fence groups host_ports interfaces listening_s logged_warnings loop_lateness_s memory_blocks node pid started
    unreadable_kernel_messages version vhids_in_use
  status.config: changes generation loaded notices path problems refused
  status.fence: problem rebuilt table
  status.groups[]: address_conflicts addresses adverts advskew client_list demotion detection failover fence fitness flapping_s
    health_checks hold_s hook_failure id interface interface_state interval_s master masters_seen mode name other_owner parked
    peers preemption preemption_suspended priority provisional_s reason side_effects since since_s source split_brains state
    takeover_s transitions transitions_by_reason version vhid virtual_mac warning_codes warnings wrong_key
  status.groups[].addresses[]: address held
  status.groups[].adverts: received rejected sent
  status.groups[].client_list: backups connections evicted old_cipher reason reason_code refused reset_after_s state unanswered
    unprotected woken
  status.groups[].demotion: excluded reasons total
  status.groups[].demotion.reasons[]: amount name
  status.groups[].failover: faults known successor
  status.groups[].failover.faults[]: lasting message reason
  status.groups[].fence: active reason wanted
  status.groups[].health_checks[]: consecutive http_status last_passed message name passing
  status.groups[].master: advert_age_s advskew demotion id local source
  status.groups[].peers[]: advskew demotion generation id seen_s_ago source
  status.interfaces[]: addresses name state
stored:
  state.json: '{"sender_id": 9223372036854775813, "epoch": 41, "demotions": {"web": 128, "mail": null}, "virtual_macs": {},
    "old_metrics_port": false, "calico": false, "subnets": {}, "parked": [], "addresses": []}'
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
    examples/dns/sidecar.toml:
      group:
      - name: dns
        vhid: 53
        addresses: [192.0.2.53, '2001:db8::53']
        authentication: {key_file: /etc/kubecarp/key}
        health_checks:
        - name: server
          dns: {}
          period: 1s
          timeout: 700ms
          failure_threshold: 2
        - name: upstream
          dns: {name: example.com}
          period: 5s
          timeout: 4s
          demotion: 50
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
        mac_address: Interface
        detection: Probe
        advertisement_interval: 200ms
        authentication: {key_file: /etc/kubecarp/key}
        hook: [/etc/kubecarp/connections.sh]
        health_checks:
        - name: lan
          ping: {host: 10.0.0.50}
          period: 1s
        - name: forwarding
          exec:
            command: [/bin/grep, -qx, '1', /proc/sys/net/ipv4/ip_forward]
          period: 3s
      - name: outside
        vhid: 2
        interface: eth1
        addresses: [203.0.113.10]
        priority: 200
        sync_group: gateway
        mac_address: Interface
        detection: Probe
        advertisement_interval: 200ms
        authentication: {key_file: /etc/kubecarp/key}
        health_checks:
        - name: internet
          ping: {host: 192.0.2.80}
          period: 1s
    examples/gateway/gateway-2.toml:
      node: gateway-2
      group:
      - name: inside
        vhid: 1
        interface: eth0
        addresses: [10.0.0.1]
        priority: 100
        sync_group: gateway
        mac_address: Interface
        detection: Probe
        advertisement_interval: 200ms
        authentication: {key_file: /etc/kubecarp/key}
        hook: [/etc/kubecarp/connections.sh]
        health_checks:
        - name: lan
          ping: {host: 10.0.0.50}
          period: 1s
        - name: forwarding
          exec:
            command: [/bin/grep, -qx, '1', /proc/sys/net/ipv4/ip_forward]
          period: 3s
      - name: outside
        vhid: 2
        interface: eth1
        addresses: [203.0.113.10]
        priority: 100
        sync_group: gateway
        mac_address: Interface
        detection: Probe
        advertisement_interval: 200ms
        authentication: {key_file: /etc/kubecarp/key}
        health_checks:
        - name: internet
          ping: {host: 192.0.2.80}
          period: 1s
    examples/routers/router-002.toml:
      node: router-002
      group:
      - name: intranet
        vhid: 1
        interface: vmx0
        addresses: [172.27.27.13]
        advskew: 0
        advertisement_interval: 1s
        authentication: {key_file: /etc/kubecarp/key}
        preemption: {enabled: true}
        reset_after: Never
        health_checks:
        - name: other-side
          link: {interface: vmx1}
      - name: internet
        vhid: 2
        interface: vmx1
        addresses: [203.0.113.230]
        advskew: 100
        advertisement_interval: 1s
        authentication: {key_file: /etc/kubecarp/key}
        preemption: {enabled: true}
        reset_after: Never
        health_checks:
        - name: other-side
          link: {interface: vmx0}
    examples/routers/router-003.toml:
      node: router-003
      group:
      - name: intranet
        vhid: 1
        interface: vmx0
        addresses: [172.27.27.13]
        advskew: 100
        advertisement_interval: 1s
        authentication: {key_file: /etc/kubecarp/key}
        preemption: {enabled: true}
        reset_after: Never
        health_checks:
        - name: other-side
          link: {interface: vmx1}
      - name: internet
        vhid: 2
        interface: vmx1
        addresses: [203.0.113.230]
        advskew: 0
        advertisement_interval: 1s
        authentication: {key_file: /etc/kubecarp/key}
        preemption: {enabled: true}
        reset_after: Never
        health_checks:
        - name: other-side
          link: {interface: vmx0}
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
        addresses: [10.77.0.100]
        master: {node: a, since: '2026-09-21T14:13:20Z', interface: eth0}
        transitions: 1
        memberCount: 1
        readyCount: 1
        summary: {addresses: 10.77.0.100, members: 1/1, message: 'no other node could take over; repair a member, or add a
            node'}
        members:
        - {node: a, state: Master, ready: true, priority: 255, demotion: 0, interface: eth0, since: '2026-09-21T14:13:20Z'}
        conditions:
        - {type: Accepted, status: 'True', observedGeneration: 1, lastTransitionTime: '2026-09-21T14:13:20Z', reason: Accepted,
          message: runs with VHID 7 on a}
        - {type: Programmed, status: 'True', observedGeneration: 1, lastTransitionTime: '2026-09-21T14:13:20Z', reason: Programmed,
          message: runs on a}
        - {type: Ready, status: 'True', observedGeneration: 1, lastTransitionTime: '2026-09-21T14:13:20Z', reason: MasterElected,
          message: a has the addresses}
        - {type: Degraded, status: 'True', observedGeneration: 1, lastTransitionTime: '2026-09-21T14:13:20Z', reason: NoBackup,
          message: 'no other node could take over; repair a member, or add a node'}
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
  sealed keys: {version: 9e76a6c71fceec5c, sealed: ESE0LMKywnYw2B/ibtGVJoouBmq5aV85a2sWWkUVFhdMnsNyZG1sYe9dLy6dijuD8CQBVJkXcvaP0BNvlIl+oOIz4e3PP1scf6pUhVj3048w2x2remzJvYmGgeuN7nmOL/BXKAz7+Ahv7Y/HfFPhgcj4Nbr6Xd9GO1Udh6PCG4VXF52byxSwVQ==}
