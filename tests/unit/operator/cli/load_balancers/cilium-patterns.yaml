# The old field for subnets, a pattern for interfaces, and externalIPs.
apiVersion: cilium.io/v2alpha1
kind: CiliumLoadBalancerIPPool
metadata: {name: lan}
spec:
  cidrs:
    - cidr: 192.0.2.2/32
    - cidr: 192.0.2.224/28
---
apiVersion: cilium.io/v2alpha1
kind: CiliumL2AnnouncementPolicy
metadata: {name: all}
spec:
  loadBalancerIPs: true
  externalIPs: true
  interfaces: ["^enp[0-9]+"]
