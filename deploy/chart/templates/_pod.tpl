{{- define "tenantry.pod" -}}
{{- $name := include "tenantry.name" . }}
{{- $tls := include "tenantry.tls" . }}
{{- $secret := .Values.secrets.cluster | default (printf "%s-cluster" $name) }}
{{- $isCluster := include "tenantry.isCluster" . }}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  {{- include "tenantry.podSecurity" . | nindent 2 }}
terminationGracePeriodSeconds: {{ add 15 (include "tenantry.drainSeconds" .) }}
topologySpreadConstraints:
  {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
  - topologyKey: {{ . }}
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels:
        {{- include "tenantry.selector" $ | nindent 8 }}
  {{- end }}
containers:
  - name: tenantry
    image: {{ include "tenantry.image" . | quote }}
    args:
      - serve
      - --config=/etc/tenantry/tenantry.yaml
      {{- if .Values.insecure }}
      - --insecure
      {{- end }}
    env:
      - name: POD_IP
        valueFrom: {fieldRef: {fieldPath: status.podIP}}
      {{- if $isCluster }}
      - name: TENANTRY_ADVERTISE_GOSSIP
        value: "[$(POD_IP)]:7946" # the brackets are for IPv6, and do no harm to IPv4
      {{- end }}
      # Since version 1.35 Kubernetes copies this label from the machine to the pod. Before, it is empty.
      - name: TENANTRY_NODE_ZONE
        valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
      {{- if not (or ((.Values.resources).limits).memory ((.Values.resources).requests).memory) }}
      {{- $key := include "tenantry.sizingKey" . }}
      # This key sets the memory of the pod. As a variable, it changes only together with that memory.
      - name: {{ ternary "TENANTRY_LIMITS_MEMORY" "TENANTRY_LIMITS_NODE_BYTES" (eq $key "memory") }}
        value: {{ get (.Values.config.limits | default dict) $key | default "0B" | include "tenantry.text" | quote }}
      {{- end }}
      {{- if $isCluster }}
      - name: TENANTRY_CLUSTER_SECRET_KEYS
        valueFrom: {secretKeyRef: {name: {{ $secret | quote }}, key: secret_keys}}
      - name: TENANTRY_CLUSTER_PEER_SECRET
        valueFrom: {secretKeyRef: {name: {{ $secret | quote }}, key: peer_secret}}
      {{- with .Values.secrets.redisURL }}
      - name: TENANTRY_REDIS_ADDRESSES
        valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: url}}
      {{- end }}
      {{- end }}
      {{- range .Values.env }}
      - {{ merge (pick . "value" | include "tenantry.texts" | fromYaml) (omit . "value") | toJson }}
      {{- end }}
    ports:
      - {name: rpc, containerPort: 7070}
      {{- if .Values.resp.enabled }}
      - {name: resp, containerPort: 7379}
      {{- end }}
      - {name: admin, containerPort: 7071}
      {{- if $isCluster }}
      # Refer to these by number. Helm 3 merges them into one when it adds them to former replicas.
      - {name: gossip, containerPort: 7946}
      - {name: gossip-udp, containerPort: 7946, protocol: UDP}
      {{- end }}
    {{- $scheme := ternary "HTTPS" "HTTP" (ne $tls "") }}
    startupProbe:
      httpGet: {path: /healthz, port: admin, scheme: {{ $scheme }}}
      periodSeconds: 1
      failureThreshold: 60
    livenessProbe:
      httpGet: {path: /healthz, port: admin, scheme: {{ $scheme }}}
      periodSeconds: 10
      timeoutSeconds: 5
    readinessProbe:
      httpGet: {path: /readyz, port: admin, scheme: {{ $scheme }}}
      periodSeconds: 2
      timeoutSeconds: 2
      failureThreshold: 1
    resources:
      {{- include "tenantry.resources" . | nindent 6 }}
    securityContext:
      {{- include "tenantry.containerSecurity" . | nindent 6 }}
    volumeMounts:
      - {name: config, mountPath: /etc/tenantry, readOnly: true}
volumes:
  - name: config
    # One volume, so that a certificate and its key change together.
    projected:
      defaultMode: 288 # 0440: the user of the process, but no other, can read the files
      sources:
        - configMap: {name: {{ $name | quote }}}
        {{- with $tls }}
        - secret:
            name: {{ . | quote }}
            items: [{key: tls.crt, path: tls/tls.crt}, {key: tls.key, path: tls/tls.key}]
        {{- end }}
        {{- with and $isCluster (include "tenantry.clusterTLS" .) }}
        - secret:
            name: {{ . | quote }}
            items:
              - {key: tls.crt, path: cluster-tls/tls.crt}
              - {key: tls.key, path: cluster-tls/tls.key}
              - {key: ca.crt, path: cluster-tls/ca.crt}
        {{- end }}
        {{- with .Values.secrets.tokens }}
        - secret: {name: {{ . | quote }}, items: [{key: tokens.yaml, path: tokens.yaml}]}
        {{- end }}
        {{- with and $isCluster .Values.secrets.redis }}
        - secret: {name: {{ . | quote }}, items: [{key: password, path: redis-password}]}
        {{- end }}
        {{- with and $isCluster .Values.secrets.sentinel }}
        - secret: {name: {{ . | quote }}, items: [{key: password, path: sentinel-password}]}
        {{- end }}
        {{- with .Values.secrets.origin }}
        - secret: {name: {{ . | quote }}, items: [{key: token, path: origin-token}]}
        {{- end }}
        {{- with .Values.secrets.postgres }}
        - secret: {name: {{ . | quote }}, items: [{key: password, path: postgres-password}]}
        {{- end }}
        {{- with .Values.secrets.postgresURL }}
        - secret: {name: {{ . | quote }}, items: [{key: url, path: postgres-url}]}
        {{- end }}
        {{- with .Values.files }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
