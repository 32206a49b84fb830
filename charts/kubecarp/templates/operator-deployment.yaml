{{- include "kubecarp.completeValues" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "kubecarp.fullname" . }}-operator
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "kubecarp.labels" (dict "root" . "component" "operator") | nindent 4 }}
spec:
  replicas: {{ .Values.operator.replicas }}
  # An old pod stops before a new one starts, because both could need the same port of the host.
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  selector:
    matchLabels:
      {{- include "kubecarp.selectorLabels" (dict "root" . "component" "operator") | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kubecarp.podLabels" (dict "root" . "component" "operator" "extra" .Values.operator.podLabels) | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: operator
        {{- with .Values.operator.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "kubecarp.operatorServiceAccount" . | quote }}
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- include "kubecarp.operatorNetwork" . | nindent 6 }}
      {{- with .Values.operator.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: operator
          image: {{ include "kubecarp.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [carp-operator, run]
          args:
            - --namespace=$(POD_NAMESPACE)
            - --vhid-range={{ .Values.operator.vhidRange }}
            - --metrics-address=:{{ .Values.operator.metricsPort }}
            - --log-level={{ .Values.operator.logLevel }}
            - --log-format={{ .Values.operator.logFormat }}
            {{- if not .Values.loadBalancer.enabled }}
            - --no-services
            {{- else if not .Values.loadBalancer.classless }}
            - --no-classless
            {{- end }}
            {{- range .Values.loadBalancer.extraClasses }}
            - {{ print "--extra-class=" . | quote }}
            {{- end }}
            {{- if .Values.found.objects }}
            - --values-config-map={{ include "kubecarp.fullname" . }}-values
            {{- end }}
            {{- if .Values.nodeLabels.enabled }}
            - --node-labels
            {{- end }}
            {{- if .Values.found.marksPods }}
            - --mark-pods
            {{- end }}
            {{- with .Values.operator.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            {{- with include "kubecarp.apiServerEnv" . }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- with .Values.operator.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: metrics
              containerPort: {{ .Values.operator.metricsPort }}
          startupProbe:
            {{- include "kubecarp.startupProbe" (dict "root" . "host" "127.0.0.1" "port" .Values.operator.metricsPort "path" "/readyz") | nindent 12 }}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            {{- toYaml .Values.operator.resources | nindent 12 }}
          securityContext:
            {{- include "kubecarp.restricted" . | nindent 12 }}
      # The replicas prefer different nodes, so that the death of one node leaves an operator.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "kubecarp.selectorLabels" (dict "root" . "component" "operator") | nindent 14 }}
      {{- with .Values.operator.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
