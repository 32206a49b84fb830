{{- include "kubecarp.completeValues" . }}
{{- $name := include "kubecarp.clusterName" (dict "root" . "component" "node-labels") }}
{{- $labels := include "kubecarp.labels" (dict "root" . "component" "operator") }}
{{- $prefix := "address.kubecarp.io/" }}
{{- $isNeeded := .Values.nodeLabels.enabled }}
{{- /* The upgrade that switches the labels off keeps the right, because the operator still has to remove them. */}}
{{- if and (not $isNeeded) .Values.rbac.create (lookup "rbac.authorization.k8s.io/v1" "ClusterRole" "" $name) }}
  {{- range (lookup "v1" "Node" "" "").items }}
    {{- range $key, $_ := .metadata.labels }}
      {{- $isNeeded = or $isNeeded (hasPrefix $prefix $key) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if and $isNeeded .Values.rbac.create }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "kubecarp.operatorServiceAccount" . | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
{{- if and $isNeeded .Values.admissionPolicy.enabled }}
---
# A role cannot limit a patch to some labels, so this policy does.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "kubecarp.matchDefaults" . | nindent 4 }}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [nodes]
        scope: "*"
  matchConditions:
    - name: operator
      expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ include "kubecarp.operatorServiceAccount" . }}"
  variables:
    - name: after
      expression: object.metadata.?labels.orValue({})
    - name: before
      expression: oldObject.metadata.?labels.orValue({})
  validations:
    - expression: >-
        object.spec == oldObject.spec &&
        object.metadata.?annotations == oldObject.metadata.?annotations &&
        object.metadata.?finalizers == oldObject.metadata.?finalizers &&
        object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
        variables.before.all(key, key.startsWith("{{ $prefix }}") || key in variables.after) &&
        variables.after.all(key, key.startsWith("{{ $prefix }}") || (key in variables.before && variables.before[key] == variables.after[key]))
      message: the operator may change only the labels of a Node that begin with {{ $prefix }}
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
