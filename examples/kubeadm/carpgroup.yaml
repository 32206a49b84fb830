# The address of a control plane, for `kubectl carp render`: before there is a cluster.
apiVersion: kubecarp.io/v1alpha1
kind: CarpGroup
metadata:
  name: control-plane
spec:
  addresses: [10.0.0.10]
  vhid: 250                         # not one that the operator of the cluster may give: set its operator.vhidRange to 1-249
  healthChecks:                     # the address stays with a node that passes these, as long as one does
    - name: api-server              # 401: it refuses anonymous requests, so it is alive
      httpGet: {host: localhost, port: 6443, scheme: HTTPS, path: "/livez?exclude=etcd", statuses: [200, 401]}
      timeout: 5s
      failureThreshold: 2
    - name: etcd                    # k0s, Talos and an external etcd need a step: docs/how-to/api-address.md#write-the-manifest
      httpGet: {host: localhost, port: 2381, path: "/health?exclude=NOSPACE"}
      timeout: 5s
      failureThreshold: 2
