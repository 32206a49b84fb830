{{/* The CarpPools and CarpGroups of the values `pools` and `groups`. objects.yaml says how they reach the cluster. */}}

{{- define "kubecarp.objectKinds" -}}
pools: {kind: CarpPool, plural: carppools}
groups: {kind: CarpGroup, plural: carpgroups}
{{- end -}}

{{/*
Sets .Values.found.objects to the entries of the values, and .Values.found.leftObjects to the objects that only earlier values had.
.Values.found.keptEdits are the edits that contradict the values, as the operator has noted them.
It fails if an entry is wrong, so Helm stops before it changes anything.
*/}}
{{- define "kubecarp.findObjects" -}}
{{- $objects := list -}}
{{- $left := list -}}
{{- $edits := list -}}
{{- range $value, $type := include "kubecarp.objectKinds" . | fromYaml -}}
  {{- $existing := dict -}}
  {{- if $.Capabilities.APIVersions.Has (printf "kubecarp.io/v1alpha1/%s" $type.kind) -}}
    {{- range (lookup "kubecarp.io/v1alpha1" $type.kind "" "").items -}}
      {{- $_ := set $existing .metadata.name . -}}
    {{- end -}}
  {{- end -}}
  {{- $entries := default dict (get $.Values $value) -}}
  {{- $schema := dict -}}
  {{- if $entries -}}
    {{- $crd := $.Files.Get (printf "files/crds/%s.yaml" $type.plural) | fromYaml -}}
    {{- $schema = (first $crd.spec.versions).schema.openAPIV3Schema.properties.spec -}}
    {{- $texts := dict "type" "object" "additionalProperties" (dict "type" "string") -}}
    {{- $_ := merge $schema.properties (dict "annotations" $texts "labels" $texts) -}}
  {{- end -}}
  {{- range $name, $entry := $entries -}}
    {{- if not (kindIs "invalid" $entry) -}}
      {{- $path := printf "%s.%s" $value $name -}}
      {{- if not (regexMatch `^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$` $name) -}}
        {{- fail (printf "%s is no valid name: use lowercase letters, digits and hyphens" $path) -}}
      {{- end -}}
      {{- include "kubecarp.checkField" (list $path $schema $entry) -}}
      {{- include "kubecarp.checkAddresses" (list $path $entry.addresses) -}}
      {{- with get $existing $name -}}
        {{- include "kubecarp.checkKeepsApiAddress" (list $path . $entry.addresses) -}}
        {{- range dig "metadata" "annotations" "status.kubecarp.io/kept-edits" "" . | splitList "\n" | compact -}}
          {{- $edits = append $edits (printf "%s %s: %s" $type.kind $name .) -}}
        {{- end -}}
      {{- end -}}
      {{- $_ := unset $existing $name -}}
      {{- $fields := set (pick $entry "labels" "annotations") "spec" (omit $entry "labels" "annotations") -}}
      {{- $objects = append $objects (dict "kind" $type.kind "name" $name "fields" $fields) -}}
      {{- if and (eq $value "pools") (not $.Values.loadBalancer.enabled) -}}
        {{- fail (printf "%s would have no effect: set loadBalancer.enabled=true, or remove the pool" $path) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- range $name, $object := $existing -}}
    {{- if or (dig "metadata" "annotations" "kubecarp.io/applied-values" "" $object) (dig "metadata" "labels" "kubecarp.io/from-values" "" $object) -}}
      {{- $left = append $left (printf "%s %s" (lower $type.kind) $name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $_ := set .Values.found "objects" $objects -}}
{{- $_ := set .Values.found "leftObjects" $left -}}
{{- $_ := set .Values.found "keptEdits" $edits -}}
{{- end -}}

{{/*
Checks a value against its schema from a CRD, at every depth. Arguments: path, schema, value.
It removes fields that are null, as Helm does elsewhere. The CEL rules are left to the API server.
*/}}
{{- define "kubecarp.checkField" -}}
{{- $path := index . 0 -}}
{{- $schema := index . 1 -}}
{{- $value := index . 2 -}}
{{- $type := get (dict "map" "object" "slice" "array" "string" "string" "bool" "boolean") (kindOf $value) -}}
{{- if regexMatch `^-?[0-9]+$` (toJson $value) -}}
  {{- $type = "integer" -}}
{{- end -}}
{{- if ne $type $schema.type -}}
  {{- $expected := dict "object" "a map of fields" "array" "a list, which is [a, b] in a file and {a,b} with --set" "string" "text in quotes" "integer" "a whole number" "boolean" "true or false" -}}
  {{- fail (printf "%s is %s: write %s" $path (toJson $value) (get $expected $schema.type)) -}}
{{- else if and $schema.enum (not (has $value $schema.enum)) -}}
  {{- fail (printf "%s is %s: write one of %s" $path (toJson $value) (join ", " $schema.enum)) -}}
{{- else if and $schema.pattern (not (regexMatch (toString $schema.pattern) (toString $value))) -}}
  {{- fail (printf "%s is %s, which does not have the form %s" $path (toJson $value) $schema.pattern) -}}
{{- else if and $schema.maximum (or (lt (int64 $value) (int64 $schema.minimum)) (gt (int64 $value) (int64 $schema.maximum))) -}}
  {{- fail (printf "%s is %s: write a number from %d to %d" $path (toJson $value) (int64 $schema.minimum) (int64 $schema.maximum)) -}}
{{- else if eq $type "array" -}}
  {{- if and $schema.minItems (not $value) -}}
    {{- fail (printf "%s is empty: write at least one entry" $path) -}}
  {{- end -}}
  {{- range $index, $item := $value -}}
    {{- include "kubecarp.checkField" (list (printf "%s[%d]" $path $index) $schema.items $item) -}}
  {{- end -}}
{{- else if eq $type "object" -}}
  {{- $fields := default dict $schema.properties -}}
  {{- range $key, $child := $value -}}
    {{- $field := default $schema.additionalProperties (get $fields $key) -}}
    {{- if kindIs "invalid" $child -}}
      {{- $_ := unset $value $key -}}
    {{- else if $field -}}
      {{- include "kubecarp.checkField" (list (printf "%s.%s" $path $key) $field $child) -}}
    {{- else if $fields -}}
      {{- fail (printf "%s.%s is an unknown field. These are known here: %s" $path $key (keys $fields | sortAlpha | join ", ")) -}}
    {{- end -}}
  {{- end -}}
  {{- range $schema.required -}}
    {{- if not (hasKey $value .) -}}
      {{- fail (printf "%s.%s is missing" $path .) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Finds typos in addresses, which the CRDs check only with CEL. Of IPv6, it checks only the characters. Arguments: path, addresses. */}}
{{- define "kubecarp.checkAddresses" -}}
{{- $byte := `(25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])` -}}
{{- $address := printf `(%s(\.%s){3}|[0-9a-fA-F]*:[0-9a-fA-F:.]+)` $byte $byte -}}
{{- range $index, $text := last . -}}
  {{- if not (regexMatch (printf `^ *%s(/[0-9]{1,3}| *- *(%s|%s))? *$` $address $address $byte) $text) -}}
    {{- fail (printf "%s.addresses[%d] is %q, which is no address. Write it as 192.0.2.10, or in a pool also as 192.0.2.200-192.0.2.209" (first $) $index $text) -}}
  {{- else if and (hasPrefix "groups." (first $)) (contains "-" $text) -}}
    {{- fail (printf "%s.addresses[%d] is %q, but only a pool can have a range. List each address, or move the entry to pools" (first $) $index $text) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/*
Refuses values that drop an address from the group that has the address of the API. For rollbacks and `helm template`, which cannot
look, the operator keeps that address. Arguments: path, existing object, addresses.
*/}}
{{- define "kubecarp.checkKeepsApiAddress" -}}
{{- $object := index . 1 -}}
{{- $annotations := dig "metadata" "annotations" dict $object -}}
{{- if or (eq (get $annotations "kubecarp.io/api-address-checked") "true") (dig "status" "apiAddressUnchecked" false $object) -}}
  {{- range get $annotations "kubecarp.io/applied-values" | default "{}" | fromJson | dig "spec" "addresses" list -}}
    {{- if and (has . $object.spec.addresses) (not (has . (last $))) -}}
      {{- fail (printf "%s.addresses lacks %s of the existing CarpGroup %s, which has the address of the Kubernetes API. Add it, or first remove it with `kubectl edit carpgroup %s`" (first $) . $object.metadata.name $object.metadata.name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
