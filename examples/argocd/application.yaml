# Installs the chart, and then a pool. Replace both repoURLs with your copy of this repository,
# and check that your nodes can pull the image below.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: kubecarp
  namespace: argocd
spec:
  project: default
  destination:
    server: https://kubernetes.default.svc
    namespace: kubecarp-system
  sources:
    - repoURL: https://git.example.com/kubecarp.git
      targetRevision: main
      path: charts/kubecarp
      helm:
        valuesObject:
          image:
            repository: registry.example.com/kubecarp
    - repoURL: https://git.example.com/kubecarp.git
      targetRevision: main
      path: examples/kustomize/pool
      kustomize:
        commonAnnotations:
          # The chart and its CRDs are in the waves up to 0. Wave 1 starts when they are healthy.
          argocd.argoproj.io/sync-wave: "1"
  syncPolicy:
    automated: {}
    syncOptions:
      - CreateNamespace=true
    managedNamespaceMetadata:
      labels:
        # The pods on the nodes use the host's network.
        pod-security.kubernetes.io/enforce: privileged
