{{- if and (include "tenantry.hasGossip" .) (not .Values.secrets.cluster) }}
{{- $name := printf "%s-cluster" (include "tenantry.name" .) }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name | quote }}
  {{- include "tenantry.metadata" . | nindent 2 }}
# Nodes with different keys do not find each other. If a tool renders the chart again without access
# to the cluster, it has new keys, and Kubernetes refuses them.
immutable: true
data:
  secret_keys: {{ $old.secret_keys | default (randBytes 32 | b64enc) }}
  peer_secret: {{ $old.peer_secret | default (randBytes 32 | b64enc) }}
{{- end }}
