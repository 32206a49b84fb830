{{- include "kubecarp.completeValues" . }}
{{- $name := include "kubecarp.clusterName" (dict "root" . "component" "mark-pods") }}
{{- $labels := include "kubecarp.labels" (dict "root" . "component" "operator") }}
{{- if and .Values.found.marksPods .Values.rbac.create }}
# The operator reads the pods of a silent host, and whether their Services have other pods.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [pods, services]
    verbs: [list]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list]
  - apiGroups: [""]
    resources: [pods/status]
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
{{- if and .Values.found.marksPods .Values.admissionPolicy.enabled }}
---
# A role cannot limit a patch to one condition, so this policy does. It names only what may change, so it also protects the fields that
# a later Kubernetes adds. The API server itself keeps the spec in a write to the status.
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
        resources: [pods/status]
        scope: "*"
  matchConditions:
    - name: operator
      expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ include "kubecarp.operatorServiceAccount" . }}"
  variables:
    - name: before
      expression: oldObject.status.?conditions.orValue([])
    - name: after
      expression: object.status.?conditions.orValue([])
  validations:
    {{- range $part, $free := dict "metadata" "managedFields" "status" "conditions" }}
    - expression: >-
        dyn(oldObject.{{ $part }}).all(field, field == "{{ $free }}" || field in dyn(object.{{ $part }})) &&
        dyn(object.{{ $part }}).all(field, field == "{{ $free }}" ||
        (field in dyn(oldObject.{{ $part }}) && dyn(object.{{ $part }})[field] == dyn(oldObject.{{ $part }})[field]))
      message: the operator may only set a ready pod to not ready, and may change nothing else in its {{ $part }}
      reason: Forbidden
    {{- end }}
    - expression: variables.after.filter(one, one.type != "Ready") == variables.before.filter(one, one.type != "Ready")
      message: the operator may only set a ready pod to not ready, and may change no other condition
      reason: Forbidden
    - expression: >-
        variables.before.exists(one, one.type == "Ready" && one.status == "True") &&
        variables.after.exists_one(one, one.type == "Ready") &&
        variables.after.exists(one, one.type == "Ready" && one.status == "False" && one.?reason.orValue("") == "HostSilent")
      message: the operator may only set a ready pod to not ready, with the reason HostSilent
      reason: Forbidden
    - expression: oldObject.metadata.?labels["kubecarp.io/mark"].orValue("") != "false"
      message: the operator may only set a ready pod to not ready if it lacks the label kubecarp.io/mark=false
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
