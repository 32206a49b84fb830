{{- include "kubecarp.completeValues" . }}
{{- if and .Values.rbac.create .Values.rbac.aggregate }}
# CarpGroups are cluster-scoped, so only a ClusterRoleBinding grants these rights. A RoleBinding to `edit` does not.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "kubecarp.clusterName" (dict "root" . "component" "view") }}
  labels:
    {{- include "kubecarp.labels" (dict "root" .) | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [kubecarp.io]
    resources: [carpgroups, carpnodes, carppools]
    verbs: [get, list, watch]
---
# This role covers handovers and key rotations, which are annotations on a CarpGroup.
# It omits maintenance, which is an annotation on a Node, because the right to patch Nodes allows much more.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "kubecarp.clusterName" (dict "root" . "component" "edit") }}
  labels:
    {{- include "kubecarp.labels" (dict "root" .) | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [kubecarp.io]
    resources: [carpgroups]
    verbs: [create, update, patch, delete, deletecollection]
{{- end }}
