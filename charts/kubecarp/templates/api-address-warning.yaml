{{- include "kubecarp.completeValues" . }}
{{- if .Values.admissionPolicy.enabled }}
{{- $name := include "kubecarp.clusterName" (dict "root" . "component" "api-address-warning") }}
{{- $labels := include "kubecarp.labels" (dict "root" .) }}
# The API server warns users who take the address of the API from its CarpGroup. This policy refuses nothing.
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
        operations: [UPDATE, DELETE]
        resources: [carpgroups]
        scope: "*"
  matchConditions:
    - name: has-api-address
      expression: {{ include "kubecarp.hasApiAddress" "oldObject" | quote }}
  validations:
    - expression: >-
        request.operation == "UPDATE" &&
        oldObject.spec.addresses.all(old, object.spec.addresses.exists(new, new.split("/")[0] == old.split("/")[0]))
      message: >-
        this CarpGroup has the address of the Kubernetes API. If this request is carried out, that address may stop answering.
        To get it back in that case, apply the former group with `kubectl --server https://NODE:6443`,
        where NODE is the own address of a control-plane node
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
