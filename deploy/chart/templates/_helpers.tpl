{{/* The StatefulSet adds a hash to its name, and the result must fit into a label. */}}
{{- define "tenantry.name" -}}
{{- $name := .Release.Name }}
{{- if not (contains .Chart.Name $name) }}
{{- $name = printf "%s-%s" $name .Chart.Name }}
{{- end }}
{{- .Values.fullnameOverride | default $name | replace "." "-" | trunc 40 | trimSuffix "-" }}
{{- end }}

{{- define "tenantry.labels" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects the nodes, and not the pods of hooks. */}}
{{- define "tenantry.selector" -}}
{{ include "tenantry.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "tenantry.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "tenantry.labels" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{- define "tenantry.image" -}}
{{ (.Values.image).repository }}:{{ (.Values.image).tag | default .Chart.AppVersion }}
{{- end }}

{{- define "tenantry.containerSecurity" -}}
allowPrivilegeEscalation: false
capabilities: {drop: [ALL]}
readOnlyRootFilesystem: true
{{- end }}

{{- define "tenantry.podSecurity" -}}
runAsNonRoot: true
{{- with .Values.user }}
runAsUser: {{ int64 . }}
runAsGroup: {{ int64 . }}
fsGroup: {{ int64 . }}
{{- end }}
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{/* Empty if the nodes are independent replicas, without Redis and gossip. */}}
{{- define "tenantry.isCluster" -}}
{{- if ne ((.Values.config.redis).mode | default "" | lower) "none" }}true{{ end }}
{{- end }}

{{/* Empty if no pod gossips. While replicas replace a cluster, its last nodes still need their
secrets and ports. Kubernetes replaces the first pod last. */}}
{{- define "tenantry.hasGossip" -}}
{{- if include "tenantry.isCluster" . }}true
{{- else }}
{{- $first := lookup "v1" "Pod" .Release.Namespace (printf "%s-0" (include "tenantry.name" .)) }}
{{- if contains `"containerPort":7946` (toJson $first.spec) }}true{{ end }}
{{- end }}
{{- end }}

{{- define "tenantry.fewestPods" -}}
{{- ternary .Values.autoscaling.minReplicas .Values.replicas .Values.autoscaling.enabled }}
{{- end }}

{{/* The names of the Secrets with certificates. Empty: no encryption. */}}
{{- define "tenantry.tls" -}}
{{- $issued := ternary (printf "%s-tls" (include "tenantry.name" .)) "" (not (empty .Values.tls.issuer)) }}
{{- .Values.tls.secret | default $issued }}
{{- end }}

{{- define "tenantry.clusterTLS" -}}
{{- $issued := ternary (printf "%s-cluster-tls" (include "tenantry.name" .)) "" (not (empty .Values.tls.issuer)) }}
{{- .Values.tls.clusterSecret | default $issued }}
{{- end }}

{{/* What the chart adds to tenantry.yaml. Relative paths count from the folder of the file. */}}
{{- define "tenantry.defaults" -}}
listen: {rpc: ":7070", admin: ":7071", gossip: ":7946", resp: "{{ ternary ":7379" "" .Values.resp.enabled }}"}
cluster:
  # Nodes look the names up again at each attempt to join. services.yaml explains both.
  join: ["{{ include "tenantry.name" . }}-gossip:7946", "{{ include "tenantry.name" . }}-seed:7946"]
  # A pod can start before DNS has the addresses of the others. It waits for a second one, so that it
  # does not begin alone. It does not wait for all: after an outage some may be unable to start.
  expect: {{ min 2 (include "tenantry.fewestPods" .) }}
  {{- if include "tenantry.clusterTLS" . }}
  tls: {cert: cluster-tls/tls.crt, key: cluster-tls/tls.key, ca: cluster-tls/ca.crt}
  {{- end }}
{{- if include "tenantry.tls" . }}
tls: {cert: tls/tls.crt, key: tls/tls.key}
{{- end }}
{{- if .Values.secrets.tokens }}
auth: {mode: tokens, tokens_file: tokens.yaml}
{{- end }}
{{- if or .Values.secrets.redis .Values.secrets.sentinel }}
redis:
  {{- if .Values.secrets.redis }}
  password_file: redis-password
  {{- end }}
  {{- if .Values.secrets.sentinel }}
  sentinel_password_file: sentinel-password
  {{- end }}
{{- end }}
{{- if or .Values.secrets.origin .Values.secrets.postgres .Values.secrets.postgresURL }}
origin:
  {{- if .Values.secrets.origin }}
  token_file: origin-token
  {{- end }}
  {{- if or .Values.secrets.postgres .Values.secrets.postgresURL }}
  postgres:
    {{- if .Values.secrets.postgres }}
    password_file: postgres-password
    {{- end }}
    {{- if .Values.secrets.postgresURL }}
    url_file: postgres-url
    {{- end }}
  {{- end }}
{{- end }}
telemetry: {log_format: json}
{{- end }}

{{- define "tenantry.config" -}}
{{- if regexMatch "://[^\"]*:[^\"]*@" (toJson (.Values.config.redis | default dict).addresses) }}
{{- fail "config.redis.addresses has a password, which would be in a ConfigMap. Put the URL into a Secret, and set secrets.redisURL." }}
{{- end }}
{{- if regexMatch "://[^/@]*:.*@|password=" (((.Values.config.origin).postgres).url | default "") }}
{{- fail "config.origin.postgres.url has a password, which would be in a ConfigMap. Put it into a Secret, and set secrets.postgres or secrets.postgresURL." }}
{{- end }}
{{- $config := mustMergeOverwrite (include "tenantry.defaults" . | fromYaml) .Values.config }}
{{- if not (include "tenantry.isCluster" .) }}
{{- /* The values of a cluster may stay, so that the mode alone moves a release in both directions. */}}
{{- $_ := set $config "redis" (pick $config.redis "mode") }}
{{- $_ = set $config "listen" (omit $config.listen "gossip") }}
{{- $_ = set $config "cluster" (pick ($config.cluster | default dict) "drain_linger" "drain_timeout") }}
{{- $_ = unset $config "ring" }}
{{- end }}
{{- with include "tenantry.reducedNodeBytes" . }}
{{- $_ := set $config "limits" (merge (dict "node_bytes" .) $config.limits) }}
{{- end }}
{{- toYaml $config }}
{{- end }}

{{/* Changes when a change of the configuration needs a restart. reloadable.json has the keys that
need none. Telemetry stands apart as in earlier charts, whose checksum is then the same. */}}
{{- define "tenantry.restart" -}}
{{- $config := deepCopy .Values.config }}
{{- $reloadable := .Files.Get "reloadable.json" | fromJsonArray }}
{{- include "tenantry.removeKeys" (dict "section" $config "prefix" "" "keys" $reloadable) }}
{{- list (omit $config "telemetry") ($config.telemetry | default dict) | toJson | sha256sum }}
{{- end }}

{{/* Removes keys from a section, and then the empty sections, which are as good as absent ones. */}}
{{- define "tenantry.removeKeys" -}}
{{- range $name, $value := .section }}
{{- $key := print $.prefix $name }}
{{- if kindIs "map" $value }}
{{- include "tenantry.removeKeys" (dict "section" $value "prefix" (print $key ".") "keys" $.keys) }}
{{- end }}
{{- if or (has $key $.keys) (has (toJson $value) (list "{}" "null")) }}
{{- $_ := unset $.section $name }}
{{- end }}
{{- end }}
{{- end }}

{{/* Labels or annotations, with numbers and booleans as text. */}}
{{- define "tenantry.texts" -}}
{{- $all := dict }}
{{- range $key, $value := . }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $all $key (include "tenantry.text" $value) }}
{{- end }}
{{- end }}
{{- toYaml $all }}
{{- end }}

{{- define "tenantry.check" -}}
{{- include "tenantry.checkImage" . }}
{{- $name := include "tenantry.name" . }}
{{- $first := ternary "[a-z0-9]" "[a-z]" (semverCompare ">=1.36.0-0" .Capabilities.KubeVersion.Version) }}
{{- if not (regexMatch (printf "^%s([-a-z0-9]*[a-z0-9])?$" $first) $name) }}
{{- fail (printf "%q cannot be the name of a Service. Set fullnameOverride to a name that begins with a letter, and has only lowercase letters, digits, and '-'." $name) }}
{{- end }}
{{- if and .Values.autoscaling.enabled (gt (int .Values.autoscaling.minReplicas) (int .Values.autoscaling.maxReplicas)) }}
{{- fail "autoscaling.minReplicas is more than autoscaling.maxReplicas; reduce it" }}
{{- end }}
{{- /* A node without this protection refuses to start, unless the flag --insecure is set. */}}
{{- $mode := (.Values.config.auth | default dict).mode | default "none" | lower }}
{{- if not .Values.insecure }}
{{- if and (eq $mode "none") (not .Values.secrets.tokens) }}
{{- fail "Everybody who reaches a pod could read every tenant. Set secrets.tokens to a Secret with the tokens of your clients, or set config.auth.mode to jwt. docs/install.md shows how. If only friends reach the pods, set insecure to true." }}
{{- end }}
{{- if not (include "tenantry.tls" .) }}
{{- fail "Clients would send their tokens in plaintext. Set tls.issuer to an issuer of cert-manager, or tls.secret to a Secret with a certificate. docs/install.md shows how. If a proxy encrypts the traffic, set insecure to true." }}
{{- end }}
{{- end }}
{{- include "tenantry.checkConfig" . }}
{{- end }}
