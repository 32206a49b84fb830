{{- include "kubecarp.completeValues" . }}
{{- /*
A Job applies the CarpPools and CarpGroups of the values. They cannot be objects of the release, because Helm and kubectl refuse a kind
whose CRD arrives in the same run. They cannot be hooks either, because Helm deletes a hook before it creates it again.
So no tool owns them, and no uninstallation, rollback or forgotten value deletes them.

The ConfigMap is no hook, because Argo CD does not compare hooks and would miss a change.
*/}}
{{- define "kubecarp.applyHook" -}}
helm.sh/hook: post-install,post-upgrade,post-rollback
helm.sh/hook-weight: {{ . | quote }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- if .Values.found.objects }}
{{- $name := printf "%s-apply" (include "kubecarp.fullname" .) }}
{{- $clusterName := include "kubecarp.clusterName" (dict "root" . "component" "apply") }}
{{- $labels := include "kubecarp.labels" (dict "root" . "component" "apply") }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $labels | nindent 4 }}
data:
  objects.json: |
    {{- toPrettyJson .Values.found.objects | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "kubecarp.applyHook" "-2" | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $clusterName }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "kubecarp.applyHook" "-2" | nindent 4 }}
rules:
  {{- range .Values.found.objects }}
  - apiGroups: [kubecarp.io]
    resources: [{{ lower .kind }}s]
    resourceNames: [{{ .metadata.name | quote }}]
    verbs: [get, create, patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $clusterName }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "kubecarp.applyHook" "-1" | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $clusterName }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace | quote }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* kubectl knows no hooks. It cannot change a Job, and starts one only if no Job has that name. */}}
  name: {{ $name | trunc 54 | trimSuffix "-" }}-{{ list .Values .Chart.Version | toJson | sha256sum | trunc 8 }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "kubecarp.applyHook" "0" | nindent 4 }}
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- if .Values.found.hasCluster }}
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  {{- else }}
  {{- /* A finished Job goes soon, so that former values can be applied again. The retries keep the log of a failure for some minutes. */}}
  backoffLimit: 6
  ttlSecondsAfterFinished: 30
  {{- end }}
  template:
    metadata:
      labels:
        {{- include "kubecarp.podLabels" (dict "root" . "component" "apply") | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- include "kubecarp.operatorNetwork" . | nindent 6 }}
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: apply
          image: {{ include "kubecarp.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [python, -c]
          args:
            - |
              {{- .Files.Get "files/apply.py" | trim | nindent 14 }}
            - /objects/objects.json
            - /var/run/secrets/kubernetes.io/serviceaccount
          {{- with include "kubecarp.apiServerEnv" . }}
          env:
            {{- . | nindent 12 }}
          {{- end }}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          securityContext:
            {{- include "kubecarp.restricted" . | nindent 12 }}
          volumeMounts:
            - {name: objects, mountPath: /objects, readOnly: true}
      volumes:
        - name: objects
          projected:
            sources:
              - configMap:
                  name: {{ $name }}
      {{- with .Values.operator.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
