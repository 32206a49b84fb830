# kube-vip on the control plane, without its cloud provider.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: kube-vip-ds, namespace: kube-system}
spec:
  template:
    spec:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      containers:
        - name: kube-vip
          env:
            - {name: vip_interface, value: ens18}
            - {name: cp_enable, value: "true"}
            - {name: svc_enable, value: "true"}
---
apiVersion: v1
kind: Service
metadata:
  name: proxy
  annotations: {kube-vip.io/loadbalancerIPs: 192.0.2.44}
spec:
  type: LoadBalancer
  ports: [{port: 443}]
