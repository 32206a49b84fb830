{{- include "kubecarp.completeValues" . }}
{{- /* OpenShift admits only pods that fit a constraint. Of its own ones, only "privileged" fits the agents, and that allows everything. */}}
{{- define "kubecarp.commonConstraints" -}}
priority: 0
allowHostIPC: false
allowHostPID: false
allowPrivilegedContainer: false
allowPrivilegeEscalation: false
defaultAddCapabilities: []
requiredDropCapabilities: [ALL]
readOnlyRootFilesystem: true
fsGroup: {type: RunAsAny}
supplementalGroups: {type: RunAsAny}
{{- end }}
{{- if and .Values.found.isOpenShift .Values.rbac.create }}
{{- $account := printf "system:serviceaccount:%s:" .Release.Namespace }}
apiVersion: security.openshift.io/v1
kind: SecurityContextConstraints
metadata:
  name: {{ include "kubecarp.clusterName" (dict "root" . "component" .Values.layout) }}
  labels:
    {{- include "kubecarp.labels" (dict "root" . "component" .Values.layout) | nindent 4 }}
users:
  - {{ print $account (include "kubecarp.agentServiceAccount" .) | quote }}
{{ include "kubecarp.commonConstraints" . }}
allowHostNetwork: true
allowHostPorts: true
allowHostDirVolumePlugin: true
allowedCapabilities: [NET_ADMIN, NET_RAW]
volumes: [emptyDir, hostPath, projected]
# The sidecar runs as root, and the agent does not.
runAsUser: {type: RunAsAny}
# MustRunAs would also demand the level of the namespace, which a chart cannot know.
seLinuxContext: {type: RunAsAny}
seccompProfiles:
  - runtime/default
  {{- with dig "seccompProfile" "localhostProfile" "" .Values.sidecar }}
  - {{ print "localhost/" . | quote }}
  {{- end }}
---
apiVersion: security.openshift.io/v1
kind: SecurityContextConstraints
metadata:
  name: {{ include "kubecarp.clusterName" (dict "root" . "component" "operator") }}
  labels:
    {{- include "kubecarp.labels" (dict "root" . "component" "operator") | nindent 4 }}
users:
  - {{ print $account (include "kubecarp.operatorServiceAccount" .) | quote }}
  - {{ print $account (include "kubecarp.fullname" .) "-test" | quote }}
{{ include "kubecarp.commonConstraints" . }}
allowHostNetwork: {{ not (empty .Values.operator.hostNetwork) }}
allowHostPorts: {{ not (empty .Values.operator.hostNetwork) }}
allowHostDirVolumePlugin: false
allowedCapabilities: []
# Kubernetes adds the token of the account as such a volume.
volumes: [projected]
runAsUser: {type: MustRunAs, uid: 65532}
seLinuxContext: {type: MustRunAs}
seccompProfiles: [runtime/default]
{{- end }}
