# Pools for a namespace and for one Service, and a policy for labelled Services.
apiVersion: cilium.io/v2
kind: CiliumLoadBalancerIPPool
metadata: {name: shop}
spec:
  allowFirstLastIPs: "No"
  blocks: [{cidr: 192.0.2.48/29}]
  serviceSelector:
    matchLabels: {io.kubernetes.service.namespace: shop, reach: lan}
---
apiVersion: cilium.io/v2
kind: CiliumLoadBalancerIPPool
metadata: {name: resolver}
spec:
  blocks: [{cidr: 192.0.2.60/31}]
  serviceSelector:
    matchLabels: {io.kubernetes.service.name: dns}
---
apiVersion: cilium.io/v2alpha1
kind: CiliumL2AnnouncementPolicy
metadata: {name: labelled}
spec:
  loadBalancerIPs: true
  serviceSelector:
    matchLabels: {reach: lan}
