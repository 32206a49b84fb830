{{- include "kubecarp.completeValues" . }}
{{- if .Values.rbac.create }}
{{- $name := include "kubecarp.clusterName" (dict "root" . "component" "operator") }}
{{- $labels := include "kubecarp.labels" (dict "root" . "component" "operator") }}
# Across the cluster, the operator reads the inputs of its plan, and writes its own kinds and the status of Services. It creates no pods.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  - apiGroups: [kubecarp.io]
    resources: [carpgroups]
    verbs: [get, list, watch]
  - apiGroups: [kubecarp.io]
    resources: [carpgroups/status]
    verbs: [patch]
  - apiGroups: [kubecarp.io]
    resources: [carpnodes]
    verbs: [get, list, watch, create, patch]
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  {{- if .Values.loadBalancer.enabled }}
  # For Services of type LoadBalancer, the operator creates CarpGroups from CarpPools, and writes the address into the status of the Service.
  - apiGroups: [kubecarp.io]
    resources: [carpgroups]
    verbs: [create, patch, delete]
  - apiGroups: [kubecarp.io]
    resources: [carppools]
    verbs: [get, list, watch]
  - apiGroups: [kubecarp.io]
    resources: [carppools/status]
    verbs: [patch]
  - apiGroups: [""]
    resources: [services, namespaces]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [services/status]
    verbs: [patch]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create]
  {{- end }}
  {{- range .Values.found.objects }}
  # This object is in the Helm values.
  - apiGroups: [kubecarp.io]
    resources: [{{ lower .kind }}s]
    resourceNames: [{{ .name | quote }}]
    verbs: [create, patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "kubecarp.operatorServiceAccount" . | quote }}
    namespace: {{ .Release.Namespace | quote }}
---
# Events about cluster-scoped objects, such as CarpGroups, go to the namespace "default". The API servers also publish their
# own addresses there, which no Service may get.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: default
  labels:
    {{- $labels | nindent 4 }}
rules:
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create]
  {{- if .Values.loadBalancer.enabled }}
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    resourceNames: [kubernetes]
    verbs: [get]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: default
  labels:
    {{- $labels | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "kubecarp.operatorServiceAccount" . | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- if .Values.loadBalancer.enabled }}
---
# kubeadm publishes the address of the control plane in this ConfigMap. No Service may get that address.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: kube-public
  labels:
    {{- $labels | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [cluster-info]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: kube-public
  labels:
    {{- $labels | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "kubecarp.operatorServiceAccount" . | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
---
# The keys of the groups, and the Lease of the election, in the namespace of the release and nowhere else.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "kubecarp.fullname" . }}-operator
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, list, watch, create, update]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [kubecarp-operator]
    verbs: [get, update]
  {{- if .Values.found.objects }}
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ printf "%s-values" (include "kubecarp.fullname" .) | quote }}]
    verbs: [list, watch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "kubecarp.fullname" . }}-operator
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $labels | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "kubecarp.fullname" . }}-operator
subjects:
  - kind: ServiceAccount
    name: {{ include "kubecarp.operatorServiceAccount" . | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
