# Installs the chart, and then a pool. Replace the URL with your copy of this repository.
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata:
  name: kubecarp
  namespace: flux-system
spec:
  url: https://git.example.com/kubecarp.git
  ref:
    branch: main
  interval: 10m
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: kubecarp
  namespace: flux-system
spec:
  sourceRef:
    kind: GitRepository
    name: kubecarp
  path: ./examples/flux/chart
  interval: 10m
  prune: true
  wait: true  # This object is ready only after Helm has installed the chart and its CRDs.
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: kubecarp-pool
  namespace: flux-system
spec:
  dependsOn:
    - name: kubecarp
  sourceRef:
    kind: GitRepository
    name: kubecarp
  path: ./examples/kustomize/pool
  interval: 10m
  prune: true
  wait: true
