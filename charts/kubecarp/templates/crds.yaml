{{- include "kubecarp.completeValues" . }}
{{- /* The files are what `python -m carp_operator crds` prints, one CRD each; here they get labels, and the annotation that keeps them. */}}
{{- if .Values.crds.enabled }}
{{- range $path, $_ := .Files.Glob "files/crds/*.yaml" }}
{{- $crd := $.Files.Get $path | fromYaml }}
---
apiVersion: {{ $crd.apiVersion }}
kind: {{ $crd.kind }}
metadata:
  name: {{ $crd.metadata.name }}
  labels:
    {{- include "kubecarp.labels" (dict "root" $) | nindent 4 }}
  annotations:
    {{- /* Not later than the policy that has CarpGroups as its parameters, or the API server would find that kind only after 30 s. */}}
    {{- include "kubecarp.outlastsDaemonSet" $ | nindent 4 }}
  {{- if $.Values.crds.keep }}
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  {{- end }}
spec:
  {{- toYaml $crd.spec | nindent 2 }}
{{- end }}
{{- end }}
