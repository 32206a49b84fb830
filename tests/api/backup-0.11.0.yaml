# The output of `kubectl get carpgroups -o yaml` under 0.11.0. Do not edit it.
apiVersion: v1
items:
- apiVersion: kubecarp.io/v1alpha1
  kind: CarpGroup
  metadata:
    annotations:
      kubectl.kubernetes.io/last-applied-configuration: |
        {"apiVersion":"kubecarp.io/v1alpha1","kind":"CarpGroup","metadata":{"annotations":{},"name":"web"},"spec":{"addresses":["10.77.0.100/24"],"healthChecks":[{"initialDelaySeconds":4,"name":"port","periodSeconds":2,"tcpSocket":{"port":80},"timeoutSeconds":3}],"suspicion":false,"virtualMAC":false}}
    creationTimestamp: "2027-01-05T08:05:59Z"
    generation: 1
    name: web
    resourceVersion: "244"
    uid: 6f57c733-e49b-4bb3-955a-9ea4873e7a12
  spec:
    addresses:
    - 10.77.0.100/24
    authentication:
      mode: Strict
    fence: Auto
    healthChecks:
    - demotion: 128
      initialDelaySeconds: 4
      name: port
      onFailure: Demote
      periodSeconds: 2
      successThreshold: 1
      tcpSocket:
        host: 127.0.0.1
        port: 80
      timeoutSeconds: 3
    hostPorts: Open
    onCordon: HandOver
    peers:
      mode: Multicast
    preemption:
      delay: 0s
      enabled: false
    suspicion: false
    virtualMAC: false
  status:
    addresses:
    - 10.77.0.100
    advertisementInterval: 200ms
    conditions:
    - lastTransitionTime: "2027-01-05T08:05:59Z"
      message: 'runs with VHID 226 on c, a and b; spec.virtualMAC is an old spelling
        (replace it by macAddress: Interface); spec.suspicion is an old spelling (replace
        it by detection: DeadTime); a prefix length in spec.addresses is an old spelling
        without effect (write the address alone); spec.healthChecks[port].periodSeconds
        is an old spelling (replace it by period: 2s); spec.healthChecks[port].timeoutSeconds
        is an old spelling (replace it by timeout: 3s); spec.healthChecks[port].initialDelaySeconds
        is an old spelling (replace it by initialDelay: 4s)'
      observedGeneration: 1
      reason: Accepted
      status: "True"
      type: Accepted
    - lastTransitionTime: "2027-01-05T08:05:59Z"
      message: runs on c, a and b
      observedGeneration: 1
      reason: Programmed
      status: "True"
      type: Programmed
    - lastTransitionTime: "2027-01-05T08:05:59Z"
      message: c has the addresses
      observedGeneration: 1
      reason: MasterElected
      status: "True"
      type: Ready
    - lastTransitionTime: "2027-01-05T08:05:59Z"
      message: 3 members could have the addresses
      observedGeneration: 1
      reason: Healthy
      status: "False"
      type: Degraded
    - lastTransitionTime: "2027-01-05T08:05:59Z"
      message: c is the only master
      observedGeneration: 1
      reason: OneMaster
      status: "False"
      type: SplitBrain
    interval: 200ms
    master:
      interface: eth0
      node: c
      since: "2026-01-01T00:00:00.000Z"
    memberCount: 3
    members:
    - advskew: 0
      demotion: 0
      interface: eth0
      node: c
      priority: 255
      ready: true
      reason: nobody-there
      since: "2026-01-01T00:00:00.000Z"
      state: Master
    - advskew: 16
      demotion: 0
      interface: eth0
      node: a
      priority: 239
      ready: true
      reason: started
      since: "2026-01-01T00:00:00.000Z"
      state: Backup
    - advskew: 32
      demotion: 0
      interface: eth0
      node: b
      priority: 223
      ready: true
      reason: started
      since: "2026-01-01T00:00:00.000Z"
      state: Backup
    next: a
    observedGeneration: 1
    readyCount: 3
    successor: a
    summary:
      addresses: 10.77.0.100
      members: 3/3
    transitions: 1
    vhid: 226
kind: List
metadata:
  resourceVersion: ""
