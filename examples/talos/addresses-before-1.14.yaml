# Replaces addresses.yaml for a configuration that was generated before Talos 1.14.
# Newer configurations refuse it.
# 192.0.2.0/24 is the network of the nodes, and 192.0.2.192/26 contains the pool.
# Workers need only the first document.
machine:
  kubelet:
    nodeIP:
      validSubnets: [192.0.2.0/24, "!192.0.2.192/26"]
---
cluster:
  etcd:
    advertisedSubnets: [192.0.2.0/24, "!192.0.2.192/26"]
