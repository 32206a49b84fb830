# Installs kubecarp and its CRDs. Copy the manifest of the release into this folder first.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - kubecarp-0.12.0.yaml
images:
  - name: kubecarp
    newName: registry.example.com/kubecarp
