{{- include "kubecarp.completeValues" . }}
{{- include "kubecarp.check" . }}
{{- with .Values.operator.serviceAccount }}
{{- if .create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "kubecarp.operatorServiceAccount" $ | quote }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "kubecarp.labels" (dict "root" $ "component" "operator") | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}
{{- with .Values.agent.serviceAccount }}
{{- if .create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "kubecarp.agentServiceAccount" $ | quote }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "kubecarp.labels" (dict "root" $ "component" $.Values.layout) | nindent 4 }}
  annotations:
    {{- merge (dict) (default dict .annotations) (include "kubecarp.outlastsDaemonSet" . | fromYaml) | toYaml | nindent 4 }}
# Only the container of the agent gets the token, through a volume of its own.
automountServiceAccountToken: false
{{- end }}
{{- end }}
