# Pools for tenants, and nodes with weights.
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: sales}
spec:
  addresses: [192.0.2.16/28]
  serviceAllocation:
    priority: 20
    namespaces: [sales, billing]
---
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: databases}
spec:
  addresses: [192.0.2.32/28]
  serviceAllocation:
    priority: 5000
    namespaceSelectors:
      - matchLabels: {stage: live}
    serviceSelectors:
      - matchExpressions:
          - {key: role, operator: Exists}
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {name: all}
spec:
  preferredNodeSelectors:
    - weight: 30
      preference: {matchLabels: {rack: one}}
    - weight: 60
      preference: {matchLabels: {nic: fast}}
