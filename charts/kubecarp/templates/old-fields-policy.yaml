{{- include "kubecarp.completeValues" . }}
{{- if .Values.admissionPolicy.enabled }}
{{- $name := include "kubecarp.clusterName" (dict "root" . "component" "old-fields") }}
{{- $labels := include "kubecarp.labels" (dict "root" .) }}
# The API server warns users who write a CarpGroup with an old spelling. This policy refuses nothing.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    {{- include "kubecarp.matchDefaults" . | nindent 4 }}
    resourceRules:
      - apiGroups: [kubecarp.io]
        apiVersions: [v1alpha1]
        operations: [CREATE, UPDATE]
        resources: [carpgroups]
        scope: "*"
  validations:
    {{- range $old, $new := dict "virtualMAC" "macAddress" "suspicion" "detection" }}
    - expression: "!has(object.spec.{{ $old }})"
      message: spec.{{ $old }} is old and still works; the new name is {{ $new }}
    {{- end }}
    {{- range list "period" "timeout" "initialDelay" }}
    - expression: object.spec.?healthChecks.orValue([]).all(check, !has(check.{{ . }}Seconds))
      message: spec.healthChecks[].{{ . }}Seconds is old and still works; the new name is {{ . }}
    {{- end }}
    - expression: object.spec.addresses.all(address, !address.contains("/"))
      message: a prefix length in spec.addresses is old and has no effect; you can leave it out
    - expression: '!dyn(object.metadata).?annotations["kubecarp.io/handover"].orValue("").startsWith("{")'
      message: JSON in kubecarp.io/handover is old and still works; write a time there, and the node in kubecarp.io/handover-to
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Warn]
{{- end }}
