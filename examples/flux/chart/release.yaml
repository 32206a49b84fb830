# ../sync.yaml applies this folder. Check that your nodes can pull the image below.
apiVersion: v1
kind: Namespace
metadata:
  name: kubecarp-system
  annotations:
    # Helm cannot uninstall the chart from a namespace that is being deleted.
    kustomize.toolkit.fluxcd.io/prune: disabled
  labels:
    # The pods on the nodes use the host's network.
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: kubecarp
  namespace: kubecarp-system
spec:
  interval: 10m
  chart:
    spec:
      chart: ./charts/kubecarp
      sourceRef:
        kind: GitRepository
        name: kubecarp
        namespace: flux-system
  values:
    image:
      repository: registry.example.com/kubecarp
