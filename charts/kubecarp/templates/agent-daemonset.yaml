{{- include "kubecarp.completeValues" . }}
{{- $selector := dict "root" . "component" $.Values.layout }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "kubecarp.fullname" . }}-{{ .Values.layout }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "kubecarp.labels" $selector | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "kubecarp.selectorLabels" $selector | nindent 6 }}
  updateStrategy:
    {{- toYaml .Values.agent.updateStrategy | nindent 4 }}
  # A node that has come back takes part in the elections again before the next one leaves them.
  minReadySeconds: 5
  template:
    metadata:
      labels:
        {{- include "kubecarp.podLabels" (dict "root" . "component" $.Values.layout "extra" .Values.agent.podLabels) | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: sidecar
        {{- with .Values.agent.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "kubecarp.agentServiceAccount" . | quote }}
      # The sidecar parses packets from the network, so it gets no token. The agent mounts its own.
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      # The addresses belong to the node.
      hostNetwork: true
      dnsPolicy: {{ ternary "Default" "ClusterFirstWithHostNet" (eq (include "kubecarp.asksNodeResolver" .) "true") }}
      {{- with .Values.agent.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      terminationGracePeriodSeconds: {{ .Values.agent.terminationGracePeriodSeconds }}
      securityContext:
        # The agent and the sidecar share the configuration file and the control socket through this group.
        supplementalGroups: [65532]
        seccompProfile: {type: RuntimeDefault}
        {{- with .Values.agent.seLinuxOptions }}
        seLinuxOptions:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      containers:
        - name: sidecar
          image: {{ include "kubecarp.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # Process 1 is the guardian, a small program that starts the sidecar, and cleans up and starts it again if it is killed.
          command: [carp-sidecar, run]
          args:
            - --config=/var/lib/kubecarp/agent/sidecar.json
            - --agent-group=65532
            {{- if .Values.sidecar.allowExecChecks }}
            - --allow-exec
            {{- end }}
            {{- with .Values.sidecar.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.sidecar.extraEnv }}
          env:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - name: metrics
              containerPort: {{ .Values.sidecar.metricsPort }}
            - name: probe
              containerPort: {{ .Values.sidecar.probePort }}
              protocol: UDP
          startupProbe:
            {{- include "kubecarp.startupProbe" (dict "root" . "host" (include "kubecarp.agentProbeHost" .) "port" .Values.sidecar.metricsPort "path" "/healthz") | nindent 12 }}
          # A restart moves every group of this node, so only a minute of failures counts as a hang and not as a busy node.
          # Each request to /healthz waits 2 s for the event loop. A master that hangs has lost its addresses long before.
          livenessProbe:
            httpGet: {host: {{ include "kubecarp.agentProbeHost" . | quote }}, port: metrics, path: /healthz}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # With /readyz, a node that lacks one group's interface would halt the upgrade of all others. The CarpNode reports that fault.
          readinessProbe:
            httpGet: {host: {{ include "kubecarp.agentProbeHost" . | quote }}, port: metrics, path: /healthz}
            {{- include "kubecarp.readinessTimers" . | nindent 12 }}
          resources:
            {{- toYaml .Values.sidecar.resources | nindent 12 }}
          securityContext:
            # Kubernetes gives added capabilities only to uid 0. All others are dropped, so file permissions apply as for any user.
            runAsUser: 0
            runAsGroup: 0
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
              add: [NET_ADMIN, NET_RAW]
            readOnlyRootFilesystem: true
            seccompProfile:
              {{- toYaml .Values.sidecar.seccompProfile | nindent 14 }}
          volumeMounts:
            - name: state
              mountPath: /var/lib/kubecarp
            - name: run
              mountPath: /run/kubecarp
        - name: agent
          image: {{ include "kubecarp.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [carp-agent, run]
          args:
            - --node=$(NODE_NAME)
            - --config=/var/lib/kubecarp/agent/sidecar.json
            - --control-socket=/run/kubecarp/control.sock
            - --metrics-address={{ include "kubecarp.agentListener" (dict "root" . "port" .Values.agent.metricsPort) }}
            - --sidecar-metrics-address={{ include "kubecarp.agentListener" (dict "root" . "port" .Values.sidecar.metricsPort) }}
            - --sidecar-probe-port={{ .Values.sidecar.probePort }}
            - --kube-proxy-port={{ .Values.agent.kubeProxyPort | default 0 }}
            - --log-level={{ .Values.agent.logLevel }}
            - --daemon-set={{ .Release.Namespace }}/{{ include "kubecarp.fullname" . }}-{{ .Values.layout }}
            {{- if .Values.found.hasDetour }}
            - --detour-folder=/run/kubecarp-detour
            {{- if .Values.found.watchesPods }}
            - --detour-watch-pods
            {{- end }}
            {{- if .Values.detour.clusterIPs }}
            - --detour-cluster-ips
            {{- end }}
            {{- if .Values.detour.markPods }}
            - --detour-always-probe
            {{- end }}
            {{- end }}
            {{- with .Values.agent.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: NODE_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            {{- with include "kubecarp.apiServerEnv" . }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- with .Values.agent.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: agent-metrics
              containerPort: {{ .Values.agent.metricsPort }}
          startupProbe:
            {{- include "kubecarp.startupProbe" (dict "root" . "host" (include "kubecarp.agentProbeHost" .) "port" .Values.agent.metricsPort "path" "/readyz") | nindent 12 }}
          livenessProbe:
            httpGet: {host: {{ include "kubecarp.agentProbeHost" . | quote }}, port: agent-metrics, path: /healthz}
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {host: {{ include "kubecarp.agentProbeHost" . | quote }}, port: agent-metrics, path: /readyz}
            {{- include "kubecarp.readinessTimers" . | nindent 12 }}
          resources:
            {{- toYaml .Values.agent.resources | nindent 12 }}
          securityContext:
            {{- include "kubecarp.restricted" . | nindent 12 }}
          volumeMounts:
            - name: agent
              mountPath: /var/lib/kubecarp/agent
            - name: run
              mountPath: /run/kubecarp
            - name: token
              mountPath: /var/run/secrets/kubernetes.io/serviceaccount
              readOnly: true
        {{- if .Values.found.hasDetour }}
            - name: detour
              mountPath: /run/kubecarp-detour
        # It has no probes, because the addresses do not depend on it. If it hangs, its rules expire, and it ends itself.
        - name: detour
          image: {{ include "kubecarp.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [carp-detour, run]
          args:
            - --folder=/run/kubecarp-detour
            - --control-socket=/run/kubecarp/control.sock
            - --reset-after={{ .Values.detour.resetAfter }}
            - --log-level={{ .Values.agent.logLevel }}
          resources:
            {{- toYaml .Values.detour.resources | nindent 12 }}
          securityContext:
            runAsUser: 0
            runAsGroup: 0
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
              add: [NET_ADMIN, NET_RAW]
            readOnlyRootFilesystem: true
            seccompProfile:
              {{- toYaml .Values.sidecar.seccompProfile | nindent 14 }}
          volumeMounts:
            - name: detour
              mountPath: /run/kubecarp-detour
            - name: run
              mountPath: /run/kubecarp
              readOnly: true
        {{- end }}
      volumes:
        - name: state
          hostPath: {path: {{ .Values.agent.hostPath | quote }}, type: DirectoryOrCreate}
        - name: agent
          hostPath: {path: {{ printf "%s/agent" .Values.agent.hostPath | quote }}, type: DirectoryOrCreate}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        {{- if .Values.found.hasDetour }}
        # In memory, because after a reboot other pods may have the addresses that are listed here.
        - name: detour
          emptyDir: {medium: Memory, sizeLimit: 64Mi}
        {{- end }}
        # The same files as in an automatically mounted token, so that clients find them in the usual place.
        - name: token
          projected:
            sources:
              # The API server extends tokens of exactly this lifetime, which every ordinary pod has, so they outlast a long outage.
              - serviceAccountToken: {path: token, expirationSeconds: 3607}
              - configMap:
                  name: kube-root-ca.crt
                  items: [{key: ca.crt, path: ca.crt}]
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
      {{- with .Values.agent.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.agent.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.agent.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
