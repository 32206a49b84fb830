{{- include "kubecarp.completeValues" . }}
{{- $hasCilium := .Capabilities.APIVersions.Has "cilium.io/v2" }}
{{- if and .Values.admissionPolicy.enabled .Values.loadBalancer.enabled (or $hasCilium (not .Values.found.hasDetour)) }}
{{- $name := include "kubecarp.clusterName" (dict "root" . "component" "refuse-egress") }}
{{- $labels := include "kubecarp.labels" (dict "root" .) }}
# In this cluster, no node could keep a pod from leaving with the node's address. So a Service cannot switch egress on.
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
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [services], scope: "*"}
  validations:
    - expression: >-
        object.metadata.?annotations["kubecarp.io/egress"].orValue("") != "true" ||
        oldObject != null && oldObject.metadata.?annotations["kubecarp.io/egress"].orValue("") == "true"
      reason: Forbidden
      message: >-
        {{- if $hasCilium }}
        kubecarp.io/egress cannot work with Cilium, so the pods would connect from the addresses of their nodes.
        Use Cilium's egress gateway. If you no longer run Cilium, delete its CRDs and run `helm upgrade` for kubecarp
        {{- else }}
        kubecarp.io/egress cannot work without the detour, so the pods would connect from the addresses of their nodes.
        Set kubecarp's Helm value detour.enabled=true
        {{- end }}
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
