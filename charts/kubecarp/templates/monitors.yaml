{{- include "kubecarp.completeValues" . }}
{{- /* PodMonitors and ServiceMonitors differ in how they find the pods; what is scraped, and that a sample says its node, is the same. */}}
{{- define "kubecarp.endpoints" }}
{{- range .ports }}
- port: {{ .name }}
  {{- with $.interval }}
  interval: {{ . }}
  {{- end }}
  relabelings:
    - sourceLabels: [__meta_kubernetes_pod_node_name]
      targetLabel: node
{{- end }}
{{- end }}
{{- $operator := list (dict "name" "metrics" "number" .Values.operator.metricsPort) }}
{{- $agent := list
  (dict "name" "metrics" "number" .Values.sidecar.metricsPort)
  (dict "name" "agent-metrics" "number" .Values.agent.metricsPort)
}}
{{- range $component, $ports := dict "operator" $operator .Values.layout $agent }}
{{- $name := printf "%s-%s" (include "kubecarp.fullname" $) $component }}
{{- $selector := include "kubecarp.selectorLabels" (dict "root" $ "component" $component) }}
{{- with $.Values.prometheus.podMonitor }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "kubecarp.labels" (dict "root" $ "component" $component "extra" .labels) | nindent 4 }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  podMetricsEndpoints:
    {{- include "kubecarp.endpoints" (dict "ports" $ports "interval" .interval) | trim | nindent 4 }}
{{- end }}
{{- end }}
{{- with $.Values.prometheus.serviceMonitor }}
{{- if .enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "kubecarp.labels" (dict "root" $ "component" $component) | nindent 4 }}
spec:
  clusterIP: None
  # Unready pods are scraped too, because their metrics show the fault.
  publishNotReadyAddresses: true
  selector:
    {{- $selector | nindent 4 }}
  ports:
    {{- range $ports }}
    - name: {{ .name }}
      port: {{ .number }}
      targetPort: {{ .name }}
    {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "kubecarp.labels" (dict "root" $ "component" $component "extra" .labels) | nindent 4 }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  endpoints:
    {{- include "kubecarp.endpoints" (dict "ports" $ports "interval" .interval) | trim | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
