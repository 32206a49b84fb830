# Traefik on port 80 of each node, and a CarpGroup that keeps its address on a node whose Traefik works.
# See docs/how-to/groups.md.
apiVersion: kubecarp.io/v1alpha1
kind: CarpGroup
metadata: {name: ingress}
spec:
  addresses: [192.0.2.80]
  # The nodes on which the DaemonSet runs.
  nodeSelector:
    matchLabels: {node-restriction.kubernetes.io/edge: "true"}
  healthChecks:
    # /ping fails as soon as Traefik is told to stop, so the address leaves within about 2 s.
    - name: traefik
      httpGet: {port: 8082, path: /ping}
---
apiVersion: v1
kind: Namespace
metadata:
  name: edge
  # Pod Security allows hostNetwork only at this level.
  labels: {pod-security.kubernetes.io/enforce: privileged}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: traefik, namespace: edge}
spec:
  selector:
    matchLabels: {app: traefik}
  # The health check passes on the new pod before the next one stops.
  minReadySeconds: 5
  template:
    metadata:
      labels: {app: traefik}
    spec:
      hostNetwork: true
      nodeSelector: {node-restriction.kubernetes.io/edge: "true"}
      serviceAccountName: traefik
      containers:
        - name: traefik
          image: docker.io/library/traefik:v3.7.1
          args:
            - --entryPoints.web.address=:80
            # Accept new connections for 8 s after SIGTERM, while the address leaves.
            - --entryPoints.web.transport.lifeCycle.requestAcceptGraceTimeout=8s
            - --entryPoints.ping.address=127.0.0.1:8082
            - --ping.entryPoint=ping
            - --providers.kubernetesIngress=true
            # Send nothing to the makers of Traefik.
            - --global.checkNewVersion=false
            - --global.sendAnonymousUsage=false
          readinessProbe:
            httpGet: {host: 127.0.0.1, port: 8082, path: /ping}
            periodSeconds: 2
          securityContext:
            # Only root gets an added capability, and port 80 of a node needs this one.
            runAsUser: 0
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}
            readOnlyRootFilesystem: true
            seccompProfile: {type: RuntimeDefault}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: traefik, namespace: edge}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: traefik-edge}
rules:
  # Traefik finds the certificates of all namespaces in their Secrets.
  - apiGroups: [""]
    resources: [configmaps, namespaces, nodes, secrets, services]
    verbs: [get, list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  - apiGroups: [networking.k8s.io]
    resources: [ingressclasses, ingresses]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: traefik-edge}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: traefik-edge}
subjects: [{kind: ServiceAccount, name: traefik, namespace: edge}]
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: edge}
spec: {controller: traefik.io/ingress-controller}
