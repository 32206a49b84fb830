# Both address families, and a pool that is only given on request.
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: office}
spec:
  addresses: [10.20.0.0/23, "2001:db8:20::/120"]
  avoidBuggyIPs: true
---
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata:
  name: rented
  labels: {uplink: provider}
spec:
  addresses: [203.0.113.9/32]
  autoAssign: false
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {name: office}
spec:
  ipAddressPools: [office]
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {name: provider}
spec:
  ipAddressPoolSelectors:
    - matchLabels: {uplink: provider}
  interfaces: [eno2]
  nodeSelectors:
    - matchLabels: {kubernetes.io/hostname: gate-1}
    - matchLabels: {kubernetes.io/hostname: gate-2}
