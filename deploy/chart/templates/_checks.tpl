{{/* Fails unless the user names an image. The owner of a default name could read all secrets. */}}
{{- define "tenantry.checkImage" -}}
{{- $repository := (.Values.image).repository | default "" }}
{{- $advice := print "Build the image as in docs/install.md#image, and push it to your registry. "
  "Set image.repository to its name, such as registry.example.com/tenantry." }}
{{- if not $repository }}
{{- fail (print "No image of Tenantry is published. " $advice) }}
{{- end }}
{{- /* "helm upgrade --reuse-values" keeps this default of the charts up to 0.8.0. */}}
{{- if eq $repository "ghcr.io/tenantry/tenantry" }}
{{- fail (printf "No image is published at %s, the default of earlier charts. %s"
  $repository $advice) }}
{{- end }}
{{- end }}

{{/* Fails for the addresses and modes that a node would refuse at its next start. */}}
{{- define "tenantry.checkConfig" -}}
{{- $config := include "tenantry.config" . | fromYaml }}
{{- /* Variables can supply the keys that seem to be missing. */}}
{{- $variables := list .Values.env .Values.pod.spec.containers | toJson }}
{{- $postgres := ($config.origin).postgres | default dict }}
{{- $placeholder := `^\$\{[A-Za-z_]\w*}$` }}
{{- $expanded := list ($config.origin).url $postgres.url }}
{{- if not .Values.secrets.redisURL }}
{{- $expanded = concat $expanded (($config.redis).addresses | default list) }}
{{- end }}
{{- range compact $expanded }}
{{- if and (regexMatch $placeholder .) (not (regexMatch (printf `"%s"|envFrom` (trimAll "${}" .)) $variables)) }}
{{- fail (printf "config has %s, but the pods lack that variable; add it to env" .) }}
{{- end }}
{{- end }}
{{- range $key, $url := dict "origin.url" ($config.origin).url "telemetry.otlp_endpoint" ($config.telemetry).otlp_endpoint }}
{{- if and $url (not (and (eq $key "origin.url") (regexMatch $placeholder $url))) (not (regexMatch `^(?i)https?://[^/?#@\s\pZ]+(/[^?#\s\pZ]*)?$` $url)) }}
{{- fail (printf "config.%s is not a URL that nodes accept; write http://host:port or https://host/path, without a password or a query" $key) }}
{{- end }}
{{- end }}
{{- range $key, $list := dict "redis.addresses" ($config.redis).addresses "cluster.join" ($config.cluster).join }}
{{- range $list }}
{{- if not (or (regexMatch `.:[0-9]+$` (trim .)) (and (eq $key "redis.addresses") (or (contains "://" .) (regexMatch $placeholder .)))) }}
{{- fail (printf "config.%s has %q; write host:port" $key .) }}
{{- end }}
{{- end }}
{{- end }}
{{- $hasDatabase := or $postgres.url $postgres.url_file (regexMatch "TENANTRY_ORIGIN_POSTGRES_URL|envFrom" $variables) }}
{{- if and $postgres.url (not (regexMatch $placeholder $postgres.url)) (not (regexMatch "^postgres(ql)?://" $postgres.url)) }}
{{- fail "config.origin.postgres.url is not the URL of a database; write postgres://user@host:5432/database" }}
{{- else if and $postgres.url $postgres.url_file }}
{{- fail "config.origin.postgres.url and secrets.postgresURL both name the database; remove one of them" }}
{{- end }}
{{- $needsDatabase := $postgres.password_file }}
{{- range ($config.kinds).overrides }}
{{- if and (kindIs "map" .) .postgres }}
{{- $needsDatabase = true }}
{{- end }}
{{- end }}
{{- if and $needsDatabase (not $hasDatabase) }}
{{- fail "secrets.postgres and kinds with postgres need a database; set config.origin.postgres.url or secrets.postgresURL" }}
{{- end }}
{{- if and (eq (toJson ($config.origin).url) `""`) (not $hasDatabase) (not (regexMatch "TENANTRY_ORIGIN_URL" $variables)) }}
{{- fail "config.origin.url is empty; write a URL such as http://origin:9000" }}
{{- end }}
{{- if include "tenantry.isCluster" . }}
{{- if contains `"tenantry_redis_mode","value":"none"` (lower $variables) }}
{{- fail "env sets TENANTRY_REDIS_MODE to none, but the chart would still form a cluster; set config.redis.mode instead" }}
{{- end }}
{{- else if (.Values.config.cluster).join }}
{{- fail "config.redis.mode is none, and replicas join no cluster; remove config.cluster.join" }}
{{- else if not (or ($config.kinds).overrides ($config.kinds).file (regexMatch "TENANTRY_KINDS_|envFrom" $variables)) }}
{{- fail "config.redis.mode is none, so the kinds need queries in place of topics; set config.kinds as in docs/postgres.md" }}
{{- end }}
{{- if not (regexMatch "TENANTRY_REDIS_|envFrom" $variables) }}
{{- include "tenantry.checkRedis" ($config.redis | default dict) }}
{{- end }}
{{- if not (regexMatch "TENANTRY_AUTH_|envFrom" $variables) }}
{{- include "tenantry.checkAuth" ($config.auth | default dict) }}
{{- end }}
{{- end }}

{{- define "tenantry.checkRedis" -}}
{{- $mode := .mode | default "standalone" | lower }}
{{- if and (eq $mode "sentinel") (not .master_name) }}
{{- fail "config.redis.mode is sentinel; set config.redis.master_name to the name by which the sentinels know the master" }}
{{- else if and (ne $mode "sentinel") (or .master_name .sentinel_username .sentinel_password_file) }}
{{- fail "config.redis.master_name, config.redis.sentinel_username, and secrets.sentinel are for sentinels; remove them, or set config.redis.mode to sentinel" }}
{{- else if and (ne $mode "cluster") .sharded }}
{{- fail "config.redis.sharded needs a Redis Cluster; set config.redis.mode to cluster" }}
{{- end }}
{{- end }}

{{- define "tenantry.checkAuth" -}}
{{- $mode := .mode | default "none" | lower }}
{{- if and (eq $mode "tokens") (not .tokens_file) }}
{{- fail "config.auth.mode is tokens; set secrets.tokens to a Secret with the tokens of your clients" }}
{{- else if and (ne $mode "tokens") .tokens_file }}
{{- fail (printf "secrets.tokens and config.auth.tokens_file have no effect with config.auth.mode %s; remove them, or set the mode to tokens" $mode) }}
{{- else if and (ne $mode "none") .open_console }}
{{- fail "config.auth.open_console is for nodes without tokens; remove it" }}
{{- end }}
{{- range $key := list "issuer" "audience" "jwks" }}
{{- $given := get ($.jwt | default dict) $key }}
{{- if and (eq $mode "jwt") (not $given) }}
{{- fail (printf "config.auth.mode is jwt; set config.auth.jwt.%s" $key) }}
{{- else if and (ne $mode "jwt") $given }}
{{- fail (printf "config.auth.jwt.%s has no effect with config.auth.mode %s; remove it, or set the mode to jwt" $key $mode) }}
{{- end }}
{{- end }}
{{- end }}
