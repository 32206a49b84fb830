# Opens Talos's ingress firewall. 192.0.2.0/24 is the network of the nodes.
# List the ports of your own Services in the last document.
apiVersion: v1alpha1
kind: NetworkRuleConfig
name: kubecarp-tcp
portSelector: {ports: [9112], protocol: tcp}
ingress: [{subnet: 192.0.2.0/24}]
---
apiVersion: v1alpha1
kind: NetworkRuleConfig
name: kubecarp-udp
portSelector: {ports: [9112], protocol: udp}
ingress: [{subnet: 192.0.2.0/24}]
---
apiVersion: v1alpha1
kind: NetworkRuleConfig
name: services
portSelector: {ports: [80, 443], protocol: tcp}
ingress: [{subnet: 0.0.0.0/0}]
