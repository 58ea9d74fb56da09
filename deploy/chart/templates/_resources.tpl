{{/* Takes the resources, "requests" or "limits", and a name. Returns that quantity as a number, or 0. */}}
{{- define "tenantry.resource" -}}
{{- $section := get (first . | default dict) (index . 1) | default dict }}
{{- $text := get $section (last .) | default 0 | include "tenantry.text" | trim }}
{{- $pattern := `^\+?((?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][-+]?[0-9]+)?)([mkMGT]|[KMGT]i)?$` }}
{{- if not (regexMatch $pattern $text) }}
{{- fail (printf "resources.%s is %q; write a quantity of Kubernetes, such as 2Gi of memory or 500m of CPU" (rest . | join ".") $text) }}
{{- end }}
{{- $units := dict "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 }}
{{- mulf (regexReplaceAll $pattern $text "${1}") (get $units (regexReplaceAll $pattern $text "${2}")) }}
{{- end }}

{{/* The key of config.limits from which the default memory of a pod follows. */}}
{{- define "tenantry.sizingKey" -}}
{{- $config := include "tenantry.quantities" . | fromJson }}
{{- $bytes := get $config "limits.node_bytes" | mulf 2 | addf 0x1p29 }}
{{- ternary "memory" "node_bytes" (gt (get $config "limits.memory") $bytes) }}
{{- end }}

{{/* The resources of a node. By default it gets twice limits.node_bytes plus 512 MiB, and uses nine
tenths of that (limits.memory). Defaults yield to the values, because Kubernetes creates no pod with
a request above its limit. */}}
{{- define "tenantry.resources" -}}
{{- $config := include "tenantry.quantities" . | fromJson }}
{{- $bytes := get $config "limits.node_bytes" | mulf 2 | addf 0x1p29 }}
{{- if eq (include "tenantry.sizingKey" .) "memory" }}
{{- $bytes = divf (get $config "limits.memory") 0.9 }}
{{- end }}
{{- $memory := printf "%.0fMi" (divf $bytes 0x1p20 | ceil) }}
{{- $given := .Values.resources | default dict }}
{{- $all := mustMergeOverwrite (dict "requests" (dict "memory" $memory) "limits" (dict "memory" $memory)) (deepCopy $given) }}
{{- range $name, $default := dict "memory" $memory "cpu" "500m" }}
{{- $limit := include "tenantry.resource" (list $all "limits" $name) | float64 }}
{{- $request := include "tenantry.resource" (list $all "requests" $name) | float64 }}
{{- if and $limit (eq $name "memory") (lt $limit 0x1p26) }}
{{- fail (printf "resources.limits.memory is %v, too small for a node; write a size such as 512Mi" $all.limits.memory) }}
{{- end }}
{{- if and $limit (gt $request $limit) }}
{{- if not (get ($given.limits | default dict) $name) }}
{{- $_ := set $all.limits $name (get $all.requests $name) }}
{{- else if eq (get $all.requests $name | toString) $default }}
{{- $_ := set $all.requests $name (get $all.limits $name) }}
{{- else }}
{{- fail (printf "resources.requests.%s is more than resources.limits.%s; reduce it" $name $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- toYaml $all }}
{{- end }}

{{/* A smaller limits.node_bytes for a pod that has less than twice that memory. The garbage collector
needs the other half. Empty: the configured one fits. */}}
{{- define "tenantry.reducedNodeBytes" -}}
{{- $config := include "tenantry.quantities" . | fromJson }}
{{- $limit := include "tenantry.resource" (list .Values.resources "limits" "memory") | float64 }}
{{- $room := divf $limit 2 }}
{{- range $key, $bytes := $config }}
{{- if hasSuffix ".tenant_bytes" $key }}
{{- $room = maxf $room $bytes }}{{/* a node refuses less */}}
{{- end }}
{{- end }}
{{- $mebibytes := divf $room 0x1p20 | ceil }}
{{- if and $limit (gt (get $config "limits.node_bytes") (mulf $mebibytes 0x1p20)) }}
{{- printf "%.0fMiB" $mebibytes }}
{{- end }}
{{- end }}

{{/* The field replicas of the StatefulSet. Empty: the manifest leaves it to the autoscaler, so that
neither an upgrade nor a rollback changes it.

If the previous manifest had the field, its removal would reset the number to 1. So the manifest
repeats the current number, until Helm applies on the server and the autoscaler owns the field.

So a revision may have a number ("helm get manifest --revision N") if the release began without
autoscaling. Helm 3 carries the field into later upgrades. A rollback to such a revision restores
its number, for which Helm 4 may need --force-conflicts. A rollback from it to a revision without a
number leaves one node until the autoscaler acts. */}}
{{- define "tenantry.replicas" -}}
{{- $name := include "tenantry.name" . }}
{{- if not .Values.autoscaling.enabled }}
{{- .Values.replicas }}
{{- else }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $setBy := dig "annotations" "tenantry/replicas-set-by" "" .metadata }}
{{- $applied := false }}
{{- $scaled := false }}
{{- range .metadata.managedFields }}
{{- $applied = or $applied (and (eq .operation "Apply") (hasPrefix "helm" .manager)) }}
{{- $scaled = or $scaled (eq (get . "subresource") "scale") }}
{{- end }}
{{- if not (or (eq $setBy "autoscaler") (and $applied $scaled (not (hasPrefix "v3" $.Capabilities.HelmVersion.Version)))) }}
{{- .spec.replicas }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
