# A range that the workers announce on one interface.
apiVersion: cilium.io/v2
kind: CiliumLoadBalancerIPPool
metadata: {name: lan}
spec:
  blocks:
    - {start: 192.0.2.130, stop: 192.0.2.150}
    - {start: 192.0.2.160}
---
apiVersion: cilium.io/v2alpha1
kind: CiliumL2AnnouncementPolicy
metadata: {name: workers}
spec:
  loadBalancerIPs: true
  interfaces: [eth0]
  nodeSelector:
    matchExpressions:
      - {key: node-role.kubernetes.io/control-plane, operator: DoesNotExist}
