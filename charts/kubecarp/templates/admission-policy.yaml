{{- include "kubecarp.completeValues" . }}
{{- if .Values.admissionPolicy.enabled }}
{{- $name := include "kubecarp.clusterName" (dict "root" . "component" $.Values.layout) }}
{{- $labels := include "kubecarp.labels" (dict "root" . "component" $.Values.layout) }}
{{- $crd := .Files.Get "files/crds/carpnodes.yaml" | fromYaml }}
# The token of an agent is bound to its pod, so the API server knows from which node each request comes.
# With this policy, a compromised node can write only its own CarpNode.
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
      - apiGroups: [kubecarp.io]
        apiVersions:
          {{- range $crd.spec.versions }}
          {{- if .served }}
          - {{ .name }}
          {{- end }}
          {{- end }}
        operations: [CREATE, UPDATE, DELETE]
        resources: [carpnodes, carpnodes/status]
        scope: "*"
  matchConditions:
    - name: agent
      expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ include "kubecarp.agentServiceAccount" . }}"
  variables:
    - name: node
      expression: request.userInfo.?extra["authentication.kubernetes.io/node-name"][0].orValue("")
    - name: name
      expression: 'request.operation == "DELETE" ? oldObject.metadata.name : object.metadata.name'
  validations:
    - expression: variables.node != ""
      message: an agent speaks with the token of its pod; this token names no node
      reason: Forbidden
    - expression: variables.node == "" || variables.name == variables.node
      messageExpression: '"the agent of node " + variables.node + " may not write CarpNode " + variables.name'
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
