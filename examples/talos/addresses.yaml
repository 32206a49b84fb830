# Keeps Talos 1.14 and later from taking a virtual IP for the kubelet or for etcd.
# 192.0.2.0/24 is the network of the nodes, and 192.0.2.192/26 contains the pool.
# Workers need only the first document.
apiVersion: v1alpha1
kind: KubeNodeConfig
nodeIP:
  validSubnets: [192.0.2.0/24, "!192.0.2.192/26"]
---
cluster:
  etcd:
    advertisedSubnets: [192.0.2.0/24, "!192.0.2.192/26"]
