{{- include "kubecarp.completeValues" . }}
{{- if .Values.found.objects }}
# The operator creates these CarpPools and CarpGroups, and merges each change of the values with the edits that users have made.
# They cannot be objects of the release, because Helm and kubectl refuse a kind whose CRD arrives in the same run.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kubecarp.fullname" . }}-values
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "kubecarp.labels" (dict "root" . "component" "operator") | nindent 4 }}
data:
  entries.json: |
    {{- toPrettyJson .Values.found.objects | nindent 4 }}
{{- end }}
