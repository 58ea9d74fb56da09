{{- with .Values.networkPolicy }}
{{- if .enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "tenantry.name" $ | quote }}
  {{- include "tenantry.metadata" $ | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "tenantry.selector" $ | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- if include "tenantry.hasGossip" $ }}
    - from:
        - podSelector:
            matchLabels:
              {{- include "tenantry.selector" $ | nindent 14 }}
      ports: [{port: rpc}, {port: 7946}, {port: 7946, protocol: UDP}]
    {{- end }}
    - from:
        {{- toYaml .clients | nindent 8 }}
      ports: [{port: rpc}{{ ternary ", {port: resp}" "" $.Values.resp.enabled }}]
    - from:
        {{- toYaml .monitoring | nindent 8 }}
      ports: [{port: admin}]
{{- end }}
{{- end }}
