{{- include "kubecarp.completeValues" . }}
{{- /* `helm test`: a pod with just the rights that files/check.py needs, and only while it runs. */}}
{{- $fullname := include "kubecarp.fullname" . }}
{{- $name := printf "%s-test" $fullname }}
{{- $clusterName := include "kubecarp.clusterName" (dict "root" . "component" "test") }}
{{- $labels := include "kubecarp.labels" (dict "root" . "component" "test") }}
{{- define "kubecarp.testHook" -}}
helm.sh/hook: test
helm.sh/hook-weight: {{ . | quote }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- /* kubectl knows no hooks, and would install these objects for good from the output of `helm template`. */}}
{{- if .Values.found.hasCluster }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "kubecarp.testHook" "-2" | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $clusterName }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "kubecarp.testHook" "-2" | nindent 4 }}
rules:
  # A dry run needs the same right as the deed.
  - apiGroups: [kubecarp.io]
    resources: [carpgroups]
    verbs: [create]
  - apiGroups: [kubecarp.io]
    resources: [carpnodes]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $clusterName }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "kubecarp.testHook" "-1" | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $clusterName }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace | quote }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "kubecarp.testHook" "-2" | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [daemonsets]
    resourceNames: [{{ $fullname }}-{{ .Values.layout }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "kubecarp.testHook" "-1" | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace | quote }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "kubecarp.podLabels" (dict "root" . "component" "test") | nindent 4 }}
  annotations:
    {{- include "kubecarp.testHook" "0" | nindent 4 }}
spec:
  serviceAccountName: {{ $name }}
  restartPolicy: Never
  activeDeadlineSeconds: 180
  enableServiceLinks: false
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- include "kubecarp.operatorNetwork" . | nindent 2 }}
  securityContext:
    runAsNonRoot: true
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: check
      image: {{ include "kubecarp.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [python, -c]
      args:
        - |
          {{- .Files.Get "files/check.py" | trim | nindent 10 }}
        - {{ .Release.Namespace | quote }}
        - {{ $fullname }}-{{ .Values.layout }}
      {{- with include "kubecarp.apiServerEnv" . }}
      env:
        {{- . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "kubecarp.restricted" . | nindent 8 }}
  {{- with .Values.operator.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.operator.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
