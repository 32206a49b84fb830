# Apply this folder after the CRDs. The examples for Argo CD and Flux use it too.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - pool.yaml
