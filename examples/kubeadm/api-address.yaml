# The address of the API as a CarpGroup, for `kubectl apply`. Read docs/how-to/api-address.md first.
apiVersion: kubecarp.io/v1alpha1
kind: CarpGroup
metadata:
  name: api
  annotations:
    kubecarp.io/api-address-checked: "true"    # you have checked the kubelets
spec:
  addresses: [10.0.0.10]
  nodeSelector:
    matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
  healthChecks:
    - name: api-server                         # 401: it refuses anonymous requests, but it runs
      httpGet: {host: localhost, port: 6443, scheme: HTTPS, path: "/livez?exclude=etcd", statuses: [200, 401]}
      timeout: 5s
      failureThreshold: 2
    - name: etcd
      httpGet: {host: localhost, port: 2381, path: "/health?exclude=NOSPACE"}
      timeout: 5s
      failureThreshold: 2
