apiVersion: v2
name: kubecarp
description: Virtual IP addresses that survive the death of their node, elected by the nodes themselves with CARP
type: application
version: 0.12.0
appVersion: 0.12.0
kubeVersion: ">=1.31.0-0"
keywords: [carp, failover, high-availability, keepalived, load-balancer, virtual-ip, vrrp]
annotations:
  artifacthub.io/category: networking
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Seamless Upgrades
  artifacthub.io/images: |
    - name: kubecarp
      image: kubecarp:0.12.0
      platforms: [linux/amd64, linux/arm64]
  artifacthub.io/crds: |
    - kind: CarpGroup
      version: v1alpha1
      name: carpgroups.kubecarp.io
      displayName: CARP group
      description: Addresses that the nodes of a cluster keep alive together
    - kind: CarpNode
      version: v1alpha1
      name: carpnodes.kubecarp.io
      displayName: CARP node
      description: What one node runs, and what it reports; written by kubecarp itself
    - kind: CarpPool
      version: v1alpha1
      name: carppools.kubecarp.io
      displayName: CARP pool
      description: Addresses that Services of type LoadBalancer get
  artifacthub.io/crdsExamples: |
    - apiVersion: kubecarp.io/v1alpha1
      kind: CarpGroup
      metadata:
        name: intranet
      spec:
        addresses: [192.0.2.10]
