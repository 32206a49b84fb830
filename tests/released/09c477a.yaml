# What 09c477a offered and stored. Written by record.py.
definitions:
  v1alpha1 CarpGroup: apiVersion:string kind:string metadata:object spec:object status:object
  v1alpha1 CarpGroup columns: Addresses Age Interval Master Members Mode Ready Reason Since Successor Transitions VHID
  v1alpha1 CarpGroup names: carp carpgroup carpgroups kubecarp
  v1alpha1 CarpGroup.spec: addresses[]:string advertisementInterval:string authentication:object detection=DeadTime detection=Probe
    fence=Auto fence=Lifetime fence=Required healthChecks[]:object hostPorts=Closed hostPorts=Open interface:object macAddress=Auto
    macAddress=Interface macAddress=Virtual nodeSelector:object onCordon=HandOver onCordon=Keep peers:object preemption:object
    priorities[]:object requiredChecks:integer syncGroup:string vhid:integer
  v1alpha1 CarpGroup.spec.authentication: dialect=Common dialect=OpenBSD mode=Compatible mode=Strict secretRef:object
  v1alpha1 CarpGroup.spec.authentication.secretRef: name:string
  v1alpha1 CarpGroup.spec.healthChecks[]: demotion:integer exec:object failureThreshold:integer httpGet:object initialDelay:string
    link:object name:string onFailure=Demote onFailure=Exclude period:string ping:object successThreshold:integer tcpSocket:object
    timeout:string
  v1alpha1 CarpGroup.spec.healthChecks[].exec: command[]:string
  v1alpha1 CarpGroup.spec.healthChecks[].httpGet: host:string httpHeaders[]:object path:string port:integer scheme=HTTP scheme=HTTPS
    serverName:string statuses[]:integer
  v1alpha1 CarpGroup.spec.healthChecks[].httpGet.httpHeaders[]: name:string value:string
  v1alpha1 CarpGroup.spec.healthChecks[].link: interface:string
  v1alpha1 CarpGroup.spec.healthChecks[].ping: host:string interface:string
  v1alpha1 CarpGroup.spec.healthChecks[].tcpSocket: host:string port:integer
  v1alpha1 CarpGroup.spec.interface: name:string pattern:string
  v1alpha1 CarpGroup.spec.nodeSelector: matchExpressions[]:object matchLabels:object
  v1alpha1 CarpGroup.spec.nodeSelector.matchExpressions[]: key:string operator=DoesNotExist operator=Exists operator=In operator=NotIn
    values[]:string
  v1alpha1 CarpGroup.spec.peers: mode=Multicast mode=Unicast
  v1alpha1 CarpGroup.spec.preemption: delay:string enabled:boolean
  v1alpha1 CarpGroup.spec.priorities[]: node:string priority:integer
  v1alpha1 CarpGroup.status: addresses[]:string advertisementInterval:string conditions[]:object master:object memberCount:integer
    members[]:object observedGeneration:integer readyCount:integer successor:string summary:object transitions:integer vhid:integer
  v1alpha1 CarpGroup.status.conditions[]: lastTransitionTime:string message:string observedGeneration:integer reason:string
    status=False status=True status=Unknown type:string
  v1alpha1 CarpGroup.status.master: interface:string node:string since:string
  v1alpha1 CarpGroup.status.members[]: demotion:integer interface:string message:string node:string priority:integer ready:boolean
    reason:string since:string state:string
  v1alpha1 CarpGroup.status.summary: addresses:string members:string
  v1alpha1 CarpNode: apiVersion:string kind:string metadata:object spec:object status:object
  v1alpha1 CarpNode columns: Age Generation Problem Running Sidecar Version
  v1alpha1 CarpNode names: carpnode carpnodes kubecarp
  v1alpha1 CarpNode.spec: groups[]:object keys:object rollCall:integer
  v1alpha1 CarpNode.spec.groups[]: addresses[]:string advertisementInterval:string advskew:integer authentication:object demotion:integer
    detection:string fence:string handover:object healthChecks[]:object hostPorts:string interface:string interfacePattern:string
    macAddress:string name:string peers:object preemption:object requiredChecks:integer syncGroup:string version:string vhid:integer
  v1alpha1 CarpNode.spec.groups[].authentication: accept[]:string dialect:string mode:string owner:string secretName:string
    sign:string
  v1alpha1 CarpNode.spec.groups[].handover: id:string requestedAt:string to:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[]: demotion:any exec:object failureThreshold:integer httpGet:object initialDelay:string
    link:object name:string period:string ping:object successThreshold:integer tcpSocket:object timeout:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].exec: command[]:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].httpGet: headers[]:object host:string path:string port:integer scheme:string
    serverName:string statuses[]:integer
  v1alpha1 CarpNode.spec.groups[].healthChecks[].httpGet.headers[]: name:string value:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].link: interface:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].ping: host:string interface:string
  v1alpha1 CarpNode.spec.groups[].healthChecks[].tcpSocket: host:string port:integer
  v1alpha1 CarpNode.spec.groups[].peers: addresses[]:string mode:string
  v1alpha1 CarpNode.spec.groups[].preemption: delay:string enabled:boolean
  v1alpha1 CarpNode.spec.keys: sealed:string version:string
  v1alpha1 CarpNode.status: agent:object gateways[]:string groups[]:object interfaces[]:object observedGeneration:integer
    problems[]:string sidecar:object
  v1alpha1 CarpNode.status.agent: publicKey:string version:string
  v1alpha1 CarpNode.status.groups[]: addressConflict:object advskew:integer authenticationFailed:boolean demotion:object fence:object
    handover:object healthChecks[]:object interface:string interfaceState=Down interfaceState=Missing interfaceState=Up master:object
    mastersSeen:integer missingAddresses[]:string name:string reason:string since:string source:string splitBrains:integer
    state=Backup state=Handover state=Init state=Master transitions:integer version:string vhid:integer warnings[]:string
  v1alpha1 CarpNode.status.groups[].addressConflict: at:string mac:string
  v1alpha1 CarpNode.status.groups[].demotion: excluded:boolean reasons[]:object total:integer
  v1alpha1 CarpNode.status.groups[].demotion.reasons[]: amount:integer name:string
  v1alpha1 CarpNode.status.groups[].fence: active:string reason:string
  v1alpha1 CarpNode.status.groups[].handover: id:string message:string result:string
  v1alpha1 CarpNode.status.groups[].healthChecks[]: message:string name:string passing:boolean
  v1alpha1 CarpNode.status.groups[].master: local:boolean source:string
  v1alpha1 CarpNode.status.interfaces[]: addresses[]:string name:string state:string
  v1alpha1 CarpNode.status.sidecar: running:boolean started:string version:string
  v1alpha1 CarpPool: apiVersion:string kind:string metadata:object spec:object status:object
  v1alpha1 CarpPool columns: Age Assigned Auto Outside Reason
  v1alpha1 CarpPool names: carppool carppools kubecarp
  v1alpha1 CarpPool.spec: addresses[]:string autoAssign:boolean group:object namespaceSelector:object priority:integer serviceSelector:object
  v1alpha1 CarpPool.spec.group: advertisementInterval:string detection=DeadTime detection=Probe fence=Auto fence=Lifetime
    fence=Required hostPorts=Closed hostPorts=Open interface:object macAddress=Auto macAddress=Interface macAddress=Virtual
    nodeSelector:object onCordon=HandOver onCordon=Keep peers:object preemption:object
  v1alpha1 CarpPool.spec.group.interface: name:string pattern:string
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
  values: admissionPolicy:object agent:object apiServer:object commonLabels:object crds:object extraObjects[]:object fullnameOverride:string
    global:object image:object imagePullSecrets[]:object loadBalancer:object nameOverride:string networkPolicy:object operator:object
    prometheus:object rbac:object sidecar:object
  values.admissionPolicy: enabled:boolean
  values.agent: 'affinity:object extraArgs[]:string extraEnv[]:object hostPath:string logLevel=debug logLevel=error logLevel=info
    logLevel=warning metricsHost= metricsHost=0.0.0.0 metricsHost=127.0.0.1 metricsHost=:: metricsPort:integer nodeSelector:object
    podAnnotations:object podLabels:object priorityClassName:string resources:object seLinuxOptions:object serviceAccount:object
    terminationGracePeriodSeconds:integer tolerations[]:object updateStrategy:object'
  values.agent.resources: claims[]:object limits:object requests:object
  values.agent.serviceAccount: annotations:object create:boolean name:string
  values.agent.updateStrategy: rollingUpdate:null rollingUpdate:object type=OnDelete type=RollingUpdate
  values.apiServer: host:string port:integer
  values.crds: enabled:boolean keep:boolean
  values.image: digest:string pullPolicy=Always pullPolicy=IfNotPresent pullPolicy=Never repository:string tag:string
  values.loadBalancer: classless:boolean enabled:boolean
  values.networkPolicy: apiServerPorts[]:integer enabled:boolean metricsFrom[]:object
  values.operator: affinity:object extraArgs[]:string extraEnv[]:object hostNetwork:boolean logFormat=json logFormat=text
    logLevel=debug logLevel=error logLevel=info logLevel=warning metricsPort:integer nodeSelector:object podAnnotations:object
    podLabels:object priorityClassName:string replicas:integer resources:object serviceAccount:object tolerations[]:object
    vhidRange:string
  values.operator.resources: claims[]:object limits:object requests:object
  values.operator.serviceAccount: annotations:object create:boolean name:string
  values.prometheus: dashboard:object podMonitor:object prometheusRule:object serviceMonitor:object
  values.prometheus.dashboard: enabled:boolean labels:object
  values.prometheus.podMonitor: enabled:boolean interval:string labels:object
  values.prometheus.prometheusRule: alerts:object enabled:boolean labels:object runbookUrl:string
  values.prometheus.prometheusRule.alerts: addressConflict:object authenticationFailed:object flapping:object loopLag:object
    memberDown:object multipleMasters:object noMaster:object operatorDown:object poolNearlyFull:object
  values.prometheus.prometheusRule.alerts.addressConflict: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.authenticationFailed: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.flapping: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.loopLag: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.memberDown: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.multipleMasters: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.noMaster: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.operatorDown: enabled:boolean labels:object
  values.prometheus.prometheusRule.alerts.poolNearlyFull: enabled:boolean labels:object
  values.prometheus.serviceMonitor: enabled:boolean interval:string labels:object
  values.rbac: aggregate:boolean create:boolean
  values.sidecar: allowExecChecks:boolean extraArgs[]:string extraEnv[]:object metricsPort:integer probePort:integer resources:object
    seccompProfile:object
  values.sidecar.resources: claims[]:object limits:object requests:object
  values.sidecar.seccompProfile: localhostProfile:string type=Localhost type=RuntimeDefault
configuration:
  group: addresses advert_interface advertisement_interval advskew authentication demotion detection detection=DeadTime detection=Probe
    fence fence=Auto fence=Lifetime fence=Required health_checks hook host_ports host_ports=Closed host_ports=Open ignore_carrier
    interface interface_pattern mac_address mac_address=Auto mac_address=Interface mac_address=Virtual name peers preemption
    prepare priority required_checks routes rules sync_group version vhid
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
  group.peers: addresses mode mode=Multicast mode=Unicast
  group.preemption: delay enabled
  top: control_socket generation group log_format log_format=auto log_format=json log_format=text log_level log_level=debug
    log_level=error log_level=info log_level=warning metrics_address node probe_port state_dir
commands:
  carp-agent: --help --version -h
  carp-agent run: --ca-file= --config= --control-socket= --gone-after= --help --log-level= --log-level=debug --log-level=error
    --log-level=info --log-level=warning --metrics-address= --node-ip= --node= --server= --sidecar-metrics-address= --sidecar-probe-port=
    --token-file= -c= -h -s=
  carp-operator: --help --version -h
  carp-operator crds: --directory= --help
  carp-operator run: --classless --help --kubeconfig= --leader-election --log-format= --log-format=auto --log-format=json
    --log-format=text --log-level= --log-level=debug --log-level=error --log-level=info --log-level=warning --metrics-address=
    --namespace= --no-classless --no-leader-election --no-services --services --vhid-range=
  carp-sidecar: --help --version -h
  carp-sidecar check: --help --output= -h -o= -o=json -o=table file=
  carp-sidecar completion: --help -h shell= shell=bash shell=zsh
  carp-sidecar demote: --exclude --help --output= --socket= -h -o= -o=json -o=table -s= amount= group=
  carp-sidecar doctor: --help --output= --vhid= --wait= -h -o= -o=json -o=table address=
  carp-sidecar handover: --help --no-wait --output= --socket= --to= -h -o= -o=json -o=table -s= group=
  carp-sidecar import: --config-id= --help --output= -h -i= -o= file=
  carp-sidecar key: --help -h
  carp-sidecar reload: --help --output= --socket= -h -o= -o=json -o=table -s=
  carp-sidecar resign: --help --output= --socket= -h -o= -o=json -o=table -s= group=
  carp-sidecar run: --agent-group= --allow-exec --config= --help -c= -h
  carp-sidecar status: --help --output= --socket= -h -o= -o=json -o=name -o=table -o=wide -s= group=
  carp-sidecar timeline: --help --output= -h -o= -o=html -o=table group= logs=
  carp-sidecar undemote: --help --output= --socket= -h -o= -o=json -o=table -s= group=
  carp-sidecar watch: --help --output= --socket= -h -o= -o=json -o=table -o=wide -s=
  kubectl carp: --context= --help --kubeconfig= --namespace= --operator-namespace= --version -h -n=
  kubectl carp balance: --context= --dry-run --help --kubeconfig= --namespace= --no-wait --operator-namespace= --timeout=
    -n=
  kubectl carp completion: --help shell= shell=bash shell=fish shell=kubectl shell=zsh
  kubectl carp describe: --context= --help --kubeconfig= --namespace= --operator-namespace= --output= -n= -o= -o=json -o=table
    -o=yaml group=
  kubectl carp doctor: --context= --help --kubeconfig= --namespace= --operator-namespace= -n= address= nodes=
  kubectl carp drain: --context= --help --kubeconfig= --namespace= --operator-namespace= --output= --simulate -n= -o= -o=json
    -o=table -o=yaml node=
  kubectl carp handover: --context= --help --kubeconfig= --namespace= --no-wait --operator-namespace= --timeout= --to= -n=
    group=
  kubectl carp maintenance: --context= --help --kubeconfig= --namespace= --no-wait --operator-namespace= --timeout= -n= node=
    switch= switch=off switch=on
  kubectl carp reassign: --all --context= --help --kubeconfig= --namespace= --no-wait --operator-namespace= --timeout= -n=
    services=
  kubectl carp render: --filename= --for= --format= --format=json --format=toml --help --image= --key-file= --metrics-address=
    --node-file= --node= --output= --probe-port= --state-dir= --static-pod -f= -o=
  kubectl carp rotate-key: --context= --help --kubeconfig= --namespace= --no-wait --operator-namespace= --timeout= -n= group=
  kubectl carp status: --check --context= --help --kubeconfig= --namespace= --operator-namespace= --output= --watch -n= -o=
    -o=json -o=table -o=wide -o=yaml -w groups=
  kubectl carp timeline: --context= --help --kubeconfig= --namespace= --operator-namespace= --output= -n= -o= -o=html -o=table
    group=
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
  carp_fenced: (gauge) group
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
  carp_operator_objects: (gauge) kind
  carp_operator_pool_addresses: (gauge) pool state
  carp_operator_reconcile: (counter) result
  carp_operator_reconcile_duration_seconds: (histogram) le
  carp_operator_services_waiting: (gauge) reason
  carp_packets_rejected: (counter) group reason
  carp_split_brains: (counter) group
  carp_state: (gauge) group state
  carp_takeover_seconds: (histogram) group le
  carp_takeover_step_seconds: (histogram) le step
  carp_transitions: (counter) group reason
  routes of the agent: /healthz /metrics /readyz
  routes of the operator: /healthz /metrics /readyz
  routes of the sidecar: /groups/intranet/master /healthz /metrics /readyz
cluster_names:
  alerts: KubecarpAddressConflict KubecarpAuthenticationFailed KubecarpFlapping KubecarpLoopLag KubecarpMemberDown KubecarpMultipleMasters
    KubecarpNoMaster KubecarpOperatorDown KubecarpPoolNearlyFull
  annotations, labels and types: kubecarp.io/AddressAssigned kubecarp.io/addresses kubecarp.io/carp kubecarp.io/handover kubecarp.io/handover-to
    kubecarp.io/key-ring kubecarp.io/maintenance kubecarp.io/pool kubecarp.io/rotate-key kubecarp.io/share
kubectl_json:
  describe: addresses advertisementInterval events findings healthy master memberCount members mode name readyCount services
    successor transitions vhid
  describe.events[]: note reason time type
  describe.findings[]: level sentence word
  describe.master: interface node since
  describe.members[]: demotion interface message node priority ready reason since state
  drain: moves node safe stays
  drain.moves[]: address from group note to
  drain.stays[]: group master note
  status: groups headline healthy nodes operator pools services
  status.groups[]: addresses advertisementInterval findings healthy master memberCount members mode name readyCount services
    successor transitions vhid
  status.groups[].findings[]: level sentence word
  status.groups[].master: interface node since
  status.groups[].members[]: demotion interface message node priority ready reason since state
  status.nodes[]: cordoned findings maintenance name ready
  status.nodes[].findings[]: level sentence word
  status.operator: findings
  status.operator.findings[]: level sentence word
  status.services[]: findings name
  status.services[].findings[]: level sentence word
library:
  auth: CompatibleDigest(password,vhid,addresses) PASSWORD_LENGTH STRICT_KEY_LENGTH StrictDigest(key)
  auth.CompatibleDigest: sign(self,counter) verify(self,counter,digest)
  auth.StrictDigest: sign(self,message) verify(self,message,digest)
  compatible: CompatibleCodec(config,random_bits)
  compatible.CompatibleCodec: advert(self,rank,master_for_s,now) bow_out(self,rank,successor_id=) presigned_bow_out(self,rank)
    receive_untrusted(self,data,origin,now) reconfigure(self,config,now) repeat(self,now)
  config: Action Authentication(*,mode=,key=,accept=,dialect=) DEFAULT_CONTROL_SOCKET DEFAULT_DETECTION DEFAULT_INTERVAL_S
    DEFAULT_STATE_DIR Detection Dialect Exec(*,command) Fence GroupConfig(*,name,vhid,addresses,interface=,interface_pattern=,advskew=,advertisement_interval_s=,authentication=,mac_address=,preemption=,peers=,health_checks=,required_checks=,sync_group=,subnets=,routes=,rules=,advert_interface=,ignore_carrier=,detection=,demotion=,hook=,prepare=,fence=,host_ports=,version=)
    HealthCheck(*,name,action,period_s=,timeout_s=,initial_delay_s=,success_threshold=,failure_threshold=,demotion=) HostPorts
    HttpGet(*,port,host=,path=,scheme=,headers=,statuses=,server_name=) LinkUp(*,interface) MacAddress Mode PeerMode Peers(*,mode=,addresses=)
    Ping(*,host,interface=) Preemption(*,enabled=,delay_s=) SHORTEST_FENCED_S SidecarConfig(*,groups=,node=,generation=,state_dir=,control_socket=,metrics_address=,probe_port=,log_format=,log_level=)
    TcpSocket(*,port,host=) default_failure_threshold(action)
  config.Authentication: accept dialect key mode
  config.Detection: DEAD_TIME PROBE
  config.Dialect: COMMON OPENBSD
  config.Exec: command
  config.Fence: AUTO LIFETIME REQUIRED
  config.GroupConfig: addresses advert_interface advertisement_interval_s advskew authentication demotion detection fence
    has_virtual_mac health_checks hook host_ports ignore_carrier interface interface_pattern mac_address may_be_fenced name
    peers preemption prepare priority required_checks routes rules subnets sync_group version vhid virtual_mac_address
  config.HealthCheck: action demotion failure_threshold initial_delay_s name period_s success_threshold timeout_s
  config.HostPorts: CLOSED OPEN
  config.HttpGet: headers host path port scheme server_name statuses
  config.LinkUp: interface
  config.MacAddress: AUTO INTERFACE VIRTUAL
  config.Mode: COMPATIBLE STRICT
  config.PeerMode: MULTICAST UNICAST
  config.Peers: addresses mode
  config.Ping: host interface
  config.Preemption: delay_s enabled
  config.SidecarConfig: control_socket generation groups log_format log_level metrics_address node probe_port state_dir
  config.TcpSocket: host port
  config_agent: Reading(*,config,problems=,refused=) read_agent_document(document,*,load_key,running=,allow_exec=)
  config_agent.Reading: config problems refused
  config_reader: LoadKey find_clashes(groups) pattern_problem(pattern) read_document(document,*,load_key) read_group(fields,load_key)
    read_key(data,mode) read_settings(top,groups)
  config_writer: WriteKeys camel(document) group_to_document(group) key_texts(group) snake(document) to_document(config,keys)
  conflict: ConflictDetector(engine) DEFEND_INTERVAL_S
  conflict.ConflictDetector: claimed(self,mac,now) judge(self,now) next_timer(self)
  counter: Counter(epoch) Identity(sender_id,epoch)
  counter.Counter: epoch jump_past(self,remembered) next(self) presigned_bow_out(self) value
  counter.Identity: epoch for_group(self,name) sender_id
  document: Fields(table,place,problems) Problems(*,ignore_unknown=) format_duration_s(seconds) is_name(value) parse_duration_s(text)
  document.Fields: boolean(self,key,*,default) choice(self,key,default,choices) duration_s(self,key,default_s) has(self,key)
    ignore(self,*keys) integer(self,key,default,lowest,highest) integers(self,key,lowest,highest) is_text(self,key) name(self,key)
    problem(self,key,message) refuse_unknown(self) table(self,key) tables(self,key) text(self,key,default) texts(self,key)
  document.Problems: add(self,place,message)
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
  election: Demotions() Rank(advbase,advskew,demotion=,sender_id=,provisional_s=) TRANSITIONS Takeover(at,reason,noticed_at,held=)
    as_backup(mine,theirs,mode,preempt,tolerated=) as_master(mine,theirs,mode,dialect) gives_way(mine,theirs,mode,dialect)
    may(state,reason) next_state(state,reason) own_rank(config,demotion,sender_id)
  election.Demotions: items(self) set(self,name,amount)
  election.Rank: advbase advskew demotion is_bow_out provisional_s sender_id
  election.Takeover: at held noticed_at reason
  engine: Engine(config,identity,random_bits)
  engine.Engine: address_answered(self,owner) addresses_failed(self,now) addresses_lost(self,now) close(self,now,successor_id=)
    closed handle_timer(self,now) handover(self,now,successor_id=) learn_of_death(self,dead,now) lease_ends_at(self,now) link_changed(self,up,now)
    next_effect(self) next_timer(self) packets_to_send(self) prepare(self,now,successor_id=,demotion=) prepared(self,*,ready)
    presigned_bow_out(self) provisional_s(self,now) questions_changed(self) receive_packet(self,data,origin,now) receive_probe_answer(self,answer,source,now)
    reconfigure(self,config,now) set_demotion(self,name,amount,now) start(self,now,up_since=)
  errors: BadPacket(reason,detail=) CarpError ConfigError(problems) Problem(place,message)
  errors.Problem: message place
  failure_detector: FailureDetector(source) ProbeAnswer
  failure_detector.FailureDetector: confirms(self,verdict,silent_since) forget_answers(self) handle_timer(self,now) next_timer(self)
    process_answered receive_advert(self,interval_s,now) receive_probe_answer(self,answer) silent_since
  failure_detector.ProbeAnswer: HOST_ANSWERED PORT_UNREACHABLE PROCESS_ANSWERED
  health: Standing Thresholds(success_threshold,failure_threshold) health_demotions(standings,required,*,demoted)
  health.Standing: FAILING PASSING RECOVERING UNKNOWN
  health.Thresholds: is_recovering observe(self,passed,now) recovered_at
  key_case: camel(document) snake(document)
  messages: Kind MasterSeen(source,rank,seen_at) Message(kind,trust,rank,interval_s,master_for_s=,challenge=,peer_id=,generation=)
    Origin(source,destination,ttl,own_address=) Trust
  messages.Kind: ADVERT NOTICE PREPARE PREPARED PREPARING SOLICIT UNPREPARED
  messages.MasterSeen: rank seen_at source
  messages.Message: challenge generation interval_s kind master_for_s peer_id rank trust
  messages.Origin: destination own_address source ttl
  messages.Trust: FRESH STALE UNKNOWN
  ownership: KERNEL Ownership(engine) Possession TRANSITIONS
  ownership.Ownership: added(self,request,now,refusal=,*,some_held=) advertised(self,now,error=,received=) answers(self,address,now)
    changed(self,now,*,more) claimed(self,mac,now) handle_timer(self,now) is_silent is_using_addresses lost(self,what,now)
    next_effect(self,now) next_timer(self) packets_to_send(self) reconsider(self,now) removed(self,request,now,*,failed=)
    stop_yielding(self,now) warning(self,now)
  ownership.Possession: DROPPING FREE HELD TAKING YIELDING
  packet: BOW_OUT HEADER_LENGTH Header(vhid,advskew,advbase,demotion,counter,digest=) PROTOCOL checksum(data) decode_untrusted(data,*,source=,destination=)
    looks_like_vrrp_untrusted(data) signed_part(data) with_digest(unsigned,digest)
  packet.Header: advbase advskew counter demotion digest encode(self,trailer=) is_bow_out unsigned(self) vhid
  preemption: PROVISIONAL_S Restraint(handed_over=,successor_demotion=,refused_until=,up_since=,steady_since=,waits_for_first=,_refused_s=)
    Suspension
  preemption.Restraint: became_master(self) doubtful_until(self,reason,now) handed_over lift(self) may_preempt(self,config,provisional_master,healthy_s,now)
    refused(self,now) refused_until steady_since succeeded_by(self,demotion,*,is_synced) successor_demotion suspension(self,delay_s,now)
    tolerated_demotion(self,own,now) up_since waits_for_first
  preemption.Suspension: ADDRESS_FAILED DELAY HANDOVER
  preparation: Assignment(master_id,master_for_s,answer) PREPARE_LIMIT_S Preparation(rank,master_for_s,successor_id,now)
  preparation.Assignment: answer is_for(self,question) master_for_s master_id
  preparation.Preparation: handle_timer(self,now) next_timer(self) receive(self,answer,source,now)
  rate_limit: Budgets(rate_per_s,burst,gap_s=) TokenBucket(rate_per_s,burst,gap_s=)
  rate_limit.Budgets: take(self,name,now)
  rate_limit.TokenBucket: take(self,now)
  routes: MAIN_TABLE RULE_PRIORITY Route(*,to,via=,interface=,source=,table=,metric=,on_link=) Rule(*,table,source=,to=,interface=,mark=,priority=)
    parse_route(text) parse_rule(text)
  routes.Route: interface metric on_link source table to via
  routes.Rule: interface mark priority source table to version
  sealed_keys: sealing_context(node)
  strict: Extension(kind,interval_ms,sender_id,generation,master_for_ms=,challenge=,answer=,peer_id=,peer_counter=,provisional_s=)
    Peer(sender_id,counter,source,seen_at,advskew,demotion,generation) StrictCodec(config,identity,random_bits,on_identity=)
  strict.Extension: answer challenge decode_untrusted(data) encode(self) generation interval_ms kind master_for_ms peer_counter
    peer_id provisional_s sender_id
  strict.Peer: advskew counter demotion generation seen_at sender_id source
  strict.StrictCodec: advert(self,rank,master_for_s,now,answer_to=) bow_out(self,rank,successor_id) challenge(self,rank,doubted,now)
    challenge_newcomer(self,rank,message,now) notice(self,rank,answer_to,was_master_for_s=) prepare(self,rank,master_for_s,successor_id,now)
    prepare_answer(self,kind,rank,question) presigned_bow_out(self,rank) question(self,rank,now,peer=) receive_untrusted(self,data,origin,now)
    reconfigure(self,config,now=) reply(self,rank,message,master_for_s,now)
  sync_group: APART Situation(demotions,unable,is_master,follows) SyncGroup() UNABLE
  sync_group.Situation: demotions follows is_master unable
  sync_group.SyncGroup: shared_demotions(self,situations,interval_s,now)
  timeline: Failover(group,began,master,reason,moments,states) Moment(after_s,member,text,state=) last_failover(group,logs)
  timeline.Failover: began group master moments reason states
  timeline.Moment: after_s member state text
  timeline_page: timeline_page(failover)
  timing: FOLLOW_UP_S HANDOVER_LIMIT_S RACE_S SOLICIT_COUNT SOLICIT_SPACING_S Timing(interval_s,advskew,skew_unit_s=,phase=,skewed_dead_time=)
    VERIFY_WAIT_S timing_of(config) widest_rank_delay_s(interval_s)
  timing.Timing: advert_interval_s(self,sent_advskew,master_interval_s=) advskew dead_time_s(self,master_interval_s) interval_s
    lease_s(self,state=) next_advert_at(self,sent_advskew,now) phase rank_delay_s(self,mine) skew_unit_s skewed_dead_time
    stall_limit_s
all_names:
  carp_agent.__main__: main
  carp_agent.agent: Agent Options
  carp_agent.backoff: Backoff jittered
  carp_agent.carpnode: CarpNode Event PATH parse_event_untrusted parse_list_untrusted
  carp_agent.cli: build_parser main
  carp_agent.configurator: Configurator Outcome
  carp_agent.document: KeyName Settings encode keep_entries render_untrusted
  carp_agent.endpoints: Endpoints Stats page
  carp_agent.errors: AgentError ApiError BadAnswer BadNode SidecarGone SidecarRefused UsageError
  carp_agent.files: read remove replace sync_folder written_at
  carp_agent.gateways: default_gateways
  carp_agent.handovers: Handovers Request
  carp_agent.inbox: Inbox Worker start_thread
  carp_agent.key_program: main open_untrusted
  carp_agent.kubeapi: APPLY_TIMEOUT_S Connection Contact Server
  carp_agent.logs: LEVELS Log
  carp_agent.poll_schedule: PollSchedule RateLimiter
  carp_agent.report: StatusInput build_untrusted unreadable
  carp_agent.reporter: Report Reporter write
  carp_agent.rollout: Attempt Rollout
  carp_agent.sealed_keys: KeyChain
  carp_agent.sidecar: Control Follower handover reload
  carp_agent.times: read_time write_time
  carp_agent.watcher: Listener Watcher
  carp_operator.__main__: main
  carp_operator.api.conditions: Condition merge_conditions
  carp_operator.api.crds: CRDS crds_yaml
  carp_operator.api.errors: BadObject OperatorError
  carp_operator.api.group: CarpGroup GroupStatus HANDOVER_LIFE_S HandoverRequest MadeFor MasterRecord format_time parse_time
    read_addresses read_group read_unreadable
  carp_operator.api.group_schema: CONDITIONS FENCE_RULE GROUP_FIELDS group_crd
  carp_operator.api.names: ADDRESSES_ANNOTATION ASSIGNED_CONDITION CATEGORY CONTROLLER CORDON_DEMOTION ENDPOINT_CHECK EXCLUDED_DEMOTION
    EXCLUDE_LABEL FIELD_MANAGER GROUP HANDOVER_ANNOTATION HANDOVER_TO_ANNOTATION KEY_RING_TYPE LEASE_NAME LOAD_BALANCER_CLASS
    MAINTENANCE_ANNOTATION MAINTENANCE_DEMOTION MANAGED_BY MAX_GROUPS_OF_A_NODE POOL_ANNOTATION POOL_LABEL ROTATE_KEY_ANNOTATION
    SHARE_ANNOTATION VERSION key_ring_name
  carp_operator.api.node: CarpNode GroupReport Interface NO_KEYS Node SealedKeys read_carp_node read_node
  carp_operator.api.node_schema: node_crd
  carp_operator.api.pool: AddressRange CarpPool read_pool read_range
  carp_operator.api.pool_schema: pool_crd
  carp_operator.api.reasons: ConditionType EventReason PoolReason Reason ServiceReason
  carp_operator.api.schema: DURATION IP_NETWORK LABEL_SELECTOR Schema atomic_list boolean definition integer items map_list
    record rule text time
  carp_operator.api.selector: Selector
  carp_operator.api.service: Service read_service
  carp_operator.cli.arguments: complete_groups complete_nodes
  carp_operator.cli.balance: Move command plan_moves
  carp_operator.cli.cluster: Cluster Requests
  carp_operator.cli.completion: command main
  carp_operator.cli.describe: command
  carp_operator.cli.detail: Detail capture_command detail_picture
  carp_operator.cli.doctor: command
  carp_operator.cli.documents: as_text event_documents group_document status_document
  carp_operator.cli.drain: command
  carp_operator.cli.drain_plan: Drain Move Stay simulate
  carp_operator.cli.findings: Finding Level Verdict judge worst
  carp_operator.cli.handover: TIMEOUT_S command hand_over
  carp_operator.cli.main: carp main
  carp_operator.cli.maintenance: command
  carp_operator.cli.reassign: command
  carp_operator.cli.render: command
  carp_operator.cli.rotate_key: command
  carp_operator.cli.rotation_progress: Phase Rotation read_rotation
  carp_operator.cli.session: DONE FAILED Session UNUSABLE for_cluster output_option wait_options
  carp_operator.cli.snapshot: ConditionSeen EventSeen GroupSeen MemberSeen OperatorSeen Snapshot read_event read_operator
    see_group
  carp_operator.cli.static.configurations: Rendered StaticSettings render_static
  carp_operator.cli.static.manifests: Document Manifest read_documents read_groups
  carp_operator.cli.static.node_list: StaticNode parse_node read_node_documents
  carp_operator.cli.static.pod: PodSettings static_pod
  carp_operator.cli.static.schema_check: check with_defaults
  carp_operator.cli.static.schema_rules: RULES RULES_ABOUT_CHANGES
  carp_operator.cli.status: command
  carp_operator.cli.terminal: Rows Screen Sentences facts prose rows sentences styled
  carp_operator.cli.text: age clean count listed local_time span unknown
  carp_operator.cli.timeline: command
  carp_operator.cli.views: LEVEL_STYLES addresses differences group_line status_picture
  carp_operator.cli.waiting: Clock Patience
  carp_operator.controller.cache: Cache Kind
  carp_operator.controller.reconciler: Reconciler
  carp_operator.controller.watch: GROUPS SERVICES WatchError Watches learn relist
  carp_operator.endpoints: serve
  carp_operator.kube.api: Api ApiError Json SOCKET_OPTIONS trusting
  carp_operator.kube.bodies: carp_node_body event_body group_body pool_status_body read_ring read_secret ring_body service_status_patch
    status_body
  carp_operator.kube.lease: Lease
  carp_operator.kube.paths: api_servers carp_group carp_groups carp_node carp_nodes carp_pool carp_pools events lease leases
    namespaces nodes pods secret secrets service services
  carp_operator.kube.sealing: seal
  carp_operator.kube.session: open_session
  carp_operator.logs: configure
  carp_operator.metrics: Metrics
  carp_operator.plan.allocation: Claim Running allocate
  carp_operator.plan.decision: Decision carry_on decide
  carp_operator.plan.entries: Entry demotion_of entries_for is_stamped refresh_entry refuse_invalid source_address with_handover
  carp_operator.plan.events: Event tell_complaints tell_handover tell_keys tell_transitions
  carp_operator.plan.keys: KEY_FIELDS NodeKeys keys_for next_ring source_key
  carp_operator.plan.masters: ANSWER_S Claims Masters SETTLE_S find_masters recall_claims
  carp_operator.plan.membership: Membership runs_here select_members
  carp_operator.plan.memory: GroupMemory Memory lacks_status
  carp_operator.plan.networks: Place carrier networks_of place_of place_of_entry
  carp_operator.plan.planner: CarpNodeWrite Plan Planner
  carp_operator.plan.pool_status: pool_statuses
  carp_operator.plan.ranks: Balance MAX_MEMBERS WIDEST_STEP rank_members
  carp_operator.plan.service_addresses: Address Assignment Pools Waiting assign
  carp_operator.plan.service_groups: MAX_ADDRESSES Place place
  carp_operator.plan.services: GroupWrite ServicePlan ServicePlanner ServiceWrite
  carp_operator.plan.status: Complaint StatusInput build_status complaints_of
  carp_operator.plan.stored: Altered compare
  carp_operator.plan.subnets: Subnets
  carp_operator.plan.successor: successor
  carp_operator.plan.world: Changes KeyRing Member Refusal World key_number
  carp_operator.program: Settings run
  carp_operator.scripts: carp_operator kubectl_carp kubectl_complete_carp
  carp_protocol.auth: CompatibleDigest PASSWORD_LENGTH STRICT_KEY_LENGTH StrictDigest
  carp_protocol.compatible: CompatibleCodec
  carp_protocol.config: Action Authentication DEFAULT_CONTROL_SOCKET DEFAULT_DETECTION DEFAULT_INTERVAL_S DEFAULT_STATE_DIR
    Detection Dialect Exec Fence GroupConfig HealthCheck HostPorts HttpGet LinkUp MacAddress Mode PeerMode Peers Ping Preemption
    SHORTEST_FENCED_S SidecarConfig TcpSocket default_failure_threshold
  carp_protocol.config_agent: Reading read_agent_document
  carp_protocol.config_reader: LoadKey find_clashes pattern_problem read_document read_group read_key read_settings
  carp_protocol.config_writer: WriteKeys camel group_to_document key_texts snake to_document
  carp_protocol.conflict: ConflictDetector DEFEND_INTERVAL_S
  carp_protocol.counter: Counter Identity
  carp_protocol.document: Fields Problems format_duration_s is_name parse_duration_s
  carp_protocol.effects: AddAddresses AddressConflict AddressesFree AddressesHeld Announce DemotionChanged Effect IdentityChanged
    LeaveToSuccessor MasterDead PacketRejected Prepare ProbeAddress ProbeMaster Reason ReleaseAddresses RemoveAddresses SplitBrain
    State StateChanged SuccessorReady TakeAddresses Trouble
  carp_protocol.election: Demotions Rank TRANSITIONS Takeover as_backup as_master gives_way may next_state own_rank
  carp_protocol.engine: Engine
  carp_protocol.errors: BadPacket CarpError ConfigError Problem
  carp_protocol.failure_detector: FailureDetector ProbeAnswer
  carp_protocol.health: Standing Thresholds health_demotions
  carp_protocol.key_case: camel snake
  carp_protocol.messages: Kind MasterSeen Message Origin Trust
  carp_protocol.ownership: KERNEL Ownership Possession TRANSITIONS
  carp_protocol.packet: BOW_OUT HEADER_LENGTH Header PROTOCOL checksum decode_untrusted looks_like_vrrp_untrusted signed_part
    with_digest
  carp_protocol.preemption: PROVISIONAL_S Restraint Suspension
  carp_protocol.preparation: Assignment PREPARE_LIMIT_S Preparation
  carp_protocol.rate_limit: Budgets TokenBucket
  carp_protocol.routes: MAIN_TABLE RULE_PRIORITY Route Rule parse_route parse_rule
  carp_protocol.sealed_keys: sealing_context
  carp_protocol.strict: Extension Peer StrictCodec
  carp_protocol.sync_group: APART Situation SyncGroup UNABLE
  carp_protocol.timeline: Failover Moment last_failover
  carp_protocol.timeline_page: timeline_page
  carp_protocol.timing: FOLLOW_UP_S HANDOVER_LIMIT_S RACE_S SOLICIT_COUNT SOLICIT_SPACING_S Timing VERIFY_WAIT_S timing_of
    widest_rank_delay_s
  carp_sidecar: __version__
  carp_sidecar.__main__: main
  carp_sidecar.carriers: CARRIER Carriers Verdict
  carp_sidecar.cli: build_parser main
  carp_sidecar.config_file: DEFAULT_PATH load load_from_agent
  carp_sidecar.console.client: Client CommandFailed act handover reload status watch
  carp_sidecar.console.completion: script
  carp_sidecar.console.control: BadRequest Callback ControlSocket ControlSocketError DEFAULT_DEMOTION Daemon Request StatusSource
    groups_in_steps parse_request_untrusted
  carp_sidecar.console.endpoints: Endpoints LoopHangs ServedDaemon parse_address
  carp_sidecar.console.metrics: render
  carp_sidecar.console.tables: clean cut format_duration format_interval format_table
  carp_sidecar.console.timeline: timeline
  carp_sidecar.console.views: change_line check_table group_detail paint_status status_table
  carp_sidecar.console.webserver: Page WebServer
  carp_sidecar.daemon: Daemon
  carp_sidecar.device: Device
  carp_sidecar.doctor.command: doctor
  carp_sidecar.doctor.diagnosis: Kind Report VIRTUAL_MACS diagnose
  carp_sidecar.doctor.exchange: ask_interface exchange
  carp_sidecar.event_text: LOUD_EVENTS describe_change describe_reason
  carp_sidecar.fence: Fence
  carp_sidecar.group: FENCE GroupRunner SYNC_GROUP
  carp_sidecar.guardian: Cleanup Connection Orders close_early supervise
  carp_sidecar.guardian_link: GuardianLink
  carp_sidecar.health: CheckState HealthChecker OnChange
  carp_sidecar.hooks: HookRunner
  carp_sidecar.host_services: HostServices
  carp_sidecar.interface: Interface Member
  carp_sidecar.keepalived.checks: Check read_process read_script
  carp_sidecar.keepalived.command: convert import_keepalived
  carp_sidecar.keepalived.differences: explain is_unneeded
  carp_sidecar.keepalived.expansion: Line NotKeepalived ReadFiles expand
  carp_sidecar.keepalived.groups: Group KEY_FILE Maker
  carp_sidecar.keepalived.instance: Instance
  carp_sidecar.keepalived.report: Report
  carp_sidecar.keepalived.scripts: STATES action check_user command hook process_runs
  carp_sidecar.keepalived.statements: Statement parse
  carp_sidecar.keepalived.toml: write_groups
  carp_sidecar.keepalived.translation: translate
  carp_sidecar.keepalived.values: Address demotion interface number read_address read_peer read_route read_rule seconds
  carp_sidecar.kernel.address_plan: AddressPlan Missing Sweep choose_advert_interface choose_interface has_moved held moves
    others_in_subnet own_source own_subnets plan_addresses refusal subnet_of sweep
  carp_sidecar.kernel.arp_sysctls: ArpSysctls
  carp_sidecar.kernel.links: Address Change ChangeKind Link Links
  carp_sidecar.kernel.macvlan: ArpSettings DEVICE_PREFIX DeviceAlias SYSCTLS device_name interface_of is_ours make owner remove
    set_down
  carp_sidecar.kernel.netlink: Netlink NetlinkFailed Task
  carp_sidecar.kernel.nft: FencedGroup HANDOVER OPEN Tables errnos
  carp_sidecar.kernel.requests: FENCED_LIFETIME_S LIFETIME_S PROTOCOL_CARP Sysctl acknowledgements encode_address_add encode_address_del
    encode_device_sysctls encode_link_down encode_link_up numbered remaining_errno
  carp_sidecar.kernel.route_requests: NO_ROUTES RoutePlan plan_routes
  carp_sidecar.kernel.socket_options: attach doctor_filter drop_all frame_filter kernel_change_filter reply_filter tunnel_filter
    widen
  carp_sidecar.logs: Logs RejectedPackets configure iso_time log_change log_event
  carp_sidecar.mac_choice: MacChoice
  carp_sidecar.measurements: Histogram Measurements Step
  carp_sidecar.packets.announce: Announcer
  carp_sidecar.packets.frames: AdvertHeader ArpReply ArpRequest BROADCAST_MAC Frame GROUP_IPV4 GROUP_IPV6 GROUP_MAC_IPV4 GROUP_MAC_IPV6
    HOP_LIMIT LOW_DELAY NeighborAdvert PROTOCOL_CARP ReceivedAdvert arp_request decode_frame_untrusted frame_of_tunnel gratuitous_arp_reply
    gratuitous_arp_request ipv4_frame mac_from_bytes mac_to_bytes neighbor_solicitation unsolicited_neighbor_advert
  carp_sidecar.packets.mac_test: find_obstacle
  carp_sidecar.packets.names: look_up
  carp_sidecar.packets.ping: ping
  carp_sidecar.packets.probe: Prober Responder
  carp_sidecar.packets.sockets: CannotListen PacketSockets join_solicited_nodes
  carp_sidecar.packets.templates: FrameTemplates make_templates
  carp_sidecar.permissions: CannotShare give_to_group share_folder
  carp_sidecar.process: run
  carp_sidecar.route_keeper: RouteKeeper
  carp_sidecar.state_file: State StateDir StateDirInUse StateStore
  carp_sidecar.statistics: Sighting Statistics
  carp_sidecar.status: fence_status group_status interfaces
  carp_sidecar.subprocesses: Outcome run_program
  carp_sidecar.sync_groups: SyncGroups
  carp_sidecar.timers: IdleQueue Owner Timers
sidecar_json:
  check: groups problems
  check.problems[]: message place
  event config: event generation problems runs time
  event demotion: event excluded group interface time total vhid
  event transition: event from group interface master reason time to vhid
  hook: KUBECARP_FROM KUBECARP_GROUP KUBECARP_INTERFACE KUBECARP_MASTER KUBECARP_REASON KUBECARP_TIME KUBECARP_TO KUBECARP_VHID
  reload: generation loaded path problems refused
  status: config fence groups interfaces loop_lateness_s memory_blocks node pid started version
  status.config: generation loaded path problems refused
  status.fence: problem rebuilt table
  status.groups[]: address_conflicts addresses adverts advskew demotion fence health_checks interface interface_state interval_s
    master masters_seen mode name other_owner peers preemption preemption_suspended priority provisional_s reason since since_s
    source split_brains state takeover_s transitions transitions_by_reason version vhid virtual_mac warnings wrong_key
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
  state.json: '{"sender_id": 9223372036854775813, "epoch": 41, "demotions": {"web": 128, "mail": null}}'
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
      version: 5ff126f33709
      vhid: 7
      addresses: [10.77.0.100]
      advskew: 0
      advertisement_interval: 500ms
      authentication: {mode: Strict, key: '0000000000000000000000000000000000000000000000000000000000000001'}
      mac_address: Interface
      preemption: {enabled: true, delay: 0s}
      health_checks:
      - name: web
        tcp_socket: {port: 80}
        period: 4s
        timeout: 3s
        initial_delay: 2s
      detection: DeadTime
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
        addresses: [51.68.252.230]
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
        addresses: [51.68.252.230]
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
        addresses: [10.77.0.100]
        vhid: 7
        advertisementInterval: 500ms
        preemption: {enabled: true, delay: 0s}
        authentication: {mode: Strict}
        macAddress: Interface
        peers: {mode: Multicast}
        healthChecks:
        - name: web
          tcpSocket: {port: 80, host: 127.0.0.1}
          period: 4s
          timeout: 3s
          initialDelay: 2s
          successThreshold: 1
          onFailure: Demote
          demotion: 128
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
        summary: {addresses: 10.77.0.100, members: 1/1}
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
          version: 5ff126f33709
          vhid: 7
          addresses: [10.77.0.100]
          advskew: 0
          advertisementInterval: 500ms
          authentication: {mode: Strict, secretName: kubecarp-key-web, owner: uid-2, sign: key-1}
          macAddress: Interface
          preemption: {enabled: true, delay: 0s}
          healthChecks:
          - name: web
            tcpSocket: {port: 80}
            period: 4s
            timeout: 3s
            initialDelay: 2s
          detection: DeadTime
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
  sealed keys: {version: 9e76a6c71fceec5c, sealed: IaN0Ea8HmwTQ1tTq4RMtZ/GMoqLTguES0JYNWxc9d1TWB387QXpHgKNL3nc/dZ6kPrNRsld28rO96vM/CIg53iffN5MbTE208+lRsvzjFPM+M0OMW+lXvhUaLAMiuRwTcGd0B07T/75svsZiuV3VHp3A7o6/2/FJJwBgIAiwbdOa1rS2pRSmYA==}
