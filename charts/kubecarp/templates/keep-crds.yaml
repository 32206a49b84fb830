{{- include "kubecarp.completeValues" . }}
{{- if and .Values.crds.enabled .Values.crds.keep .Values.admissionPolicy.enabled }}
{{- $name := include "kubecarp.clusterName" (dict "root" . "component" "keep-crds") }}
{{- $labels := include "kubecarp.labels" (dict "root" .) }}
# Deleting a CRD deletes all its objects, and `kubectl delete -f` ignores the annotations that keep the CRDs.
# It deletes in the order of the file, so it reaches this policy only after the policy has refused that.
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
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [customresourcedefinitions]
        scope: "*"
  validations:
    - expression: '!(oldObject.metadata.name in ["carpgroups.kubecarp.io", "carpnodes.kubecarp.io", "carppools.kubecarp.io"])'
      reason: Forbidden
      message: >-
        this CRD stays when kubecarp is uninstalled, so that your CarpPools and CarpGroups stay.
        If you delete it again after the uninstallation, they are deleted too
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
