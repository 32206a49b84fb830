# The address of the API as a CarpGroup, for `kubectl apply`. Read docs/how-to/api-address.md first.
apiVersion: kubecarp.io/v1alpha1
kind: CarpGroup
metadata:
  name: api
spec:
  addresses: [10.0.0.10]
  nodePorts: Closed
  nodeSelector:
    matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
  healthChecks:                     # the address stays with a node that passes these, as long as one does
    - name: api-server              # 401: it refuses anonymous requests, so it is alive
      httpGet: {host: localhost, port: 6443, scheme: HTTPS, path: "/livez?exclude=etcd", statuses: [200, 401]}
      period: 1s
      timeout: 5s
      failureThreshold: 2
    - name: etcd                    # if no etcd answers at this port, remove this check and "?exclude=etcd" above
      httpGet: {host: localhost, port: 2381, path: "/health?exclude=NOSPACE"}
      period: 1s
      timeout: 5s
      failureThreshold: 2
