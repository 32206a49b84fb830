{{- include "kubecarp.completeValues" . }}
{{- if .Values.admissionPolicy.enabled }}
{{- $name := include "kubecarp.clusterName" (dict "root" . "component" "own-secrets") }}
{{- $labels := include "kubecarp.labels" (dict "root" . "component" "operator") }}
# A role cannot limit the operator to its key rings, so this policy does. Helm stores the release in a Secret of the same namespace,
# and applies what it finds there with the rights of the administrator.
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
        operations: [CREATE, UPDATE]
        resources: [secrets]
        scope: "*"
  matchConditions:
    - name: operator
      expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ include "kubecarp.operatorServiceAccount" . }}"
  validations:
    # The type of a Secret cannot change. Helm finds its releases by their label alone, whatever their name and type.
    - expression: >-
        object.type == "kubecarp.io/key-ring" && object.metadata.name.startsWith("kubecarp-key-") &&
        object.metadata.?labels.owner.orValue("") != "helm"
      message: the operator may write only its key rings, which have the type kubecarp.io/key-ring and the name kubecarp-key-GROUP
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
