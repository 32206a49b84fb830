{{/* Each value that has been renamed: its name today, and its old name. */}}
{{- define "kubecarp.oldNames" -}}
agent.affinity: node.affinity
agent.hostPath: node.hostPath
agent.logLevel: node.agent.logLevel
agent.metricsHost: node.metricsHost
agent.metricsPort: node.agent.metricsPort
agent.nodeSelector: node.nodeSelector
agent.podAnnotations: node.podAnnotations
agent.podLabels: node.podLabels
agent.priorityClassName: node.priorityClassName
agent.resources: node.agent.resources
agent.seLinuxOptions: node.seLinuxOptions
agent.serviceAccount.create: serviceAccounts.create
agent.serviceAccount.name: serviceAccounts.node
agent.terminationGracePeriodSeconds: node.terminationGracePeriodSeconds
agent.tolerations: node.tolerations
agent.updateStrategy: node.updateStrategy
crds.enabled: crds.install
operator.serviceAccount.create: serviceAccounts.create
operator.serviceAccount.name: serviceAccounts.operator
sidecar.metricsPort: node.sidecar.metricsPort
sidecar.probePort: node.sidecar.probePort
sidecar.resources: node.sidecar.resources
sidecar.seccompProfile: node.sidecar.seccompProfile
{{- end -}}

{{/* The defaults that differ in the layout "node". Roles that users wrote for the first release do not cover Services. */}}
{{- define "kubecarp.nodeLayoutDefaults" -}}
sidecar: {metricsPort: 9120}
agent: {metricsPort: 9121}
operator: {metricsPort: 9122}
loadBalancer: {enabled: {{ not (empty .Values.rbac.create) }}}
{{- end -}}

{{/*
Each template begins with this one. It completes .Values in place, once, so that no other template knows an old name. What it
learns on the way is in .Values.found.

Helm mixes values.yaml with the user's values before a template sees them, and leaves values.yaml out with --reuse-values. So the
defaults of values that were renamed or added after the first release come from files/defaults.yaml, and we apply them here.
*/}}
{{- define "kubecarp.completeValues" -}}
{{- if not .Values.found -}}
  {{- $_ := set .Values "found" (dict "oldValues" dict) -}}
  {{- include "kubecarp.namesAsText" .Values -}}
  {{- include "kubecarp.translateOldNames" .Values -}}
  {{- include "kubecarp.translateLeaderElection" .Values -}}
  {{- $values := .Files.Get "files/defaults.yaml" | fromYaml -}}
  {{- /* Helm also removes a layout that the user left empty, so its absence alone proves nothing. */ -}}
  {{- $agent := .Values.agent -}}
  {{- $isComplete := and $agent.hostPath $agent.logLevel $agent.metricsPort .Values.sidecar.metricsPort .Values.sidecar.probePort -}}
  {{- if and (not (hasKey .Values "layout")) $isComplete -}}
    {{- /* --reuse-values has brought all defaults of version 0.1.0. One that is missing was removed with null, unless it is newer. */ -}}
    {{- $values = set (omit $values "sidecar") "agent" (pick $values.agent "kubeProxyPort") -}}
  {{- end -}}
  {{- include "kubecarp.findInstallation" . -}}
  {{- include "kubecarp.findExecChecks" . -}}
  {{- if eq .Values.layout "node" -}}
    {{- include "kubecarp.overlay" (list $values (include "kubecarp.nodeLayoutDefaults" . | fromYaml)) -}}
  {{- end -}}
  {{- include "kubecarp.overlay" (list $values .Values) -}}
  {{- range $key, $value := $values -}}
    {{- $_ := set $.Values $key $value -}}
  {{- end -}}
  {{- $_ := set .Values.found "isOpenShift" (.Capabilities.APIVersions.Has "security.openshift.io/v1") -}}
  {{- if and .Values.found.isOpenShift (not .Values.agent.seLinuxOptions) -}}
    {{- $_ := set .Values.agent "seLinuxOptions" (dict "type" "spc_t") -}}
  {{- end -}}
  {{- include "kubecarp.checkResetAfter" .Values.detour.resetAfter -}}
  {{- $_ := set .Values.found "hasDetour" (and .Values.detour.enabled (or .Values.loadBalancer.enabled .Values.detour.clusterIPs .Values.detour.markPods)) -}}
  {{- $_ := set .Values.found "marksPods" (and .Values.detour.enabled .Values.detour.markPods) -}}
  {{- $_ := set .Values.found "watchesPods" (and .Values.detour.enabled .Values.loadBalancer.enabled .Values.detour.watchPods) -}}
  {{- include "kubecarp.findObjects" . -}}
{{- end -}}
{{- end -}}

{{/* The schema could check this too, but its message would only show the pattern. */}}
{{- define "kubecarp.checkResetAfter" -}}
{{- if not (regexMatch `^((0|[1-9][0-9]{0,3})(\.[0-9]{1,3})?s|[1-9][0-9]{0,3}m([0-9]{1,2}s)?|(0|[1-9][0-9]{0,6})ms|[1-9][0-9]?h|Never)$` (toString .)) -}}
  {{- fail (printf "detour.resetAfter is %s, which is no duration: write a number with its unit, such as 3s or 1m, or Never" (toJson .)) -}}
{{- end -}}
{{- end -}}

{{/* `--set nameOverride=2026` gives a number. A tag cannot be converted, because 1.10 has become 1.1 by now. */}}
{{- define "kubecarp.namesAsText" -}}
{{- range $key, $name := pick . "nameOverride" "fullnameOverride" -}}
  {{- if not (has (kindOf $name) (list "string" "invalid")) -}}
    {{- $_ := set $ $key (toJson $name) -}}
  {{- end -}}
{{- end -}}
{{- if not (has (kindOf .image.tag) (list "string" "invalid")) -}}
  {{- fail (printf "image.tag was read as the number %s: write it in quotes, or use --set-string" (toJson .image.tag)) -}}
{{- end -}}
{{- end -}}

{{- define "kubecarp.translateOldNames" -}}
{{- range $newName, $oldName := include "kubecarp.oldNames" . | fromYaml -}}
  {{- $old := dict "map" $ "path" $oldName -}}
  {{- $new := dict "map" $ "path" $newName -}}
  {{- include "kubecarp.descend" $old -}}
  {{- include "kubecarp.descend" $new -}}
  {{- if hasKey $old.map $old.key -}}
    {{- if hasKey $new.map $new.key -}}
      {{- $_ := set $.found.oldValues $newName (printf "%s is overruled by %s" $oldName $newName) -}}
    {{- else -}}
      {{- $_ := set $new.map $new.key (get $old.map $old.key) -}}
      {{- $_ := set $.found.oldValues $newName (printf "%s is now %s" $oldName $newName) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "kubecarp.translateLeaderElection" -}}
{{- if .operator.leaderElection -}}
  {{- $_ := set .found.oldValues "operator.extraArgs" "operator.leaderElection=true can be left out" -}}
{{- else if hasKey .operator "leaderElection" -}}
  {{- if gt (int .operator.replicas) 1 -}}
    {{- fail "operator.replicas is more than 1 without operator.leaderElection: the operators would work against each other. Switch the election on, or run one" -}}
  {{- end -}}
  {{- $_ := set .operator "extraArgs" (prepend (default list .operator.extraArgs) "--no-leader-election") -}}
  {{- $_ := set .found.oldValues "operator.extraArgs" "operator.leaderElection=false is now --no-leader-election in operator.extraArgs" -}}
{{- end -}}
{{- end -}}

{{/* Turns {map: VALUES, path: "a.b.c"} into {map: VALUES.a.b, key: "c"}, and makes the maps on the way that are missing. */}}
{{- define "kubecarp.descend" -}}
{{- $keys := splitList "." .path -}}
{{- range $key := initial $keys -}}
  {{- $inner := default dict (get $.map $key) -}}
  {{- $_ := set $.map $key $inner -}}
  {{- $_ := set $ "map" $inner -}}
{{- end -}}
{{- $_ := set . "key" (last $keys) -}}
{{- end -}}

{{/* Writes the second map over the first, as Helm does with values: maps are merged, and null removes a key. */}}
{{- define "kubecarp.overlay" -}}
{{- $base := first . -}}
{{- range $key, $value := last . -}}
  {{- if kindIs "invalid" $value -}}
    {{- $_ := unset $base $key -}}
  {{- else if kindIs "map" $value -}}
    {{- $_ := set $base $key (default dict (get $base $key)) -}}
    {{- include "kubecarp.overlay" (list (get $base $key) $value) -}}
  {{- else -}}
    {{- $_ := set $base $key $value -}}
  {{- end -}}
{{- end -}}
{{- end -}}
