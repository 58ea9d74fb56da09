{{- $name := include "tenantry.name" . }}
{{- with .Values.tls }}
{{- if and .issuer (not .secret) }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-tls
  {{- include "tenantry.metadata" $ | nindent 2 }}
spec:
  secretName: {{ $name }}-tls
  issuerRef:
    {{- toYaml .issuer | nindent 4 }}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  usages: [digital signature, server auth]
  dnsNames:
    - "{{ $name }}"
    - "{{ $name }}.{{ $.Release.Namespace }}"
    - "{{ $name }}.{{ $.Release.Namespace }}.svc"
    - "{{ $name }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain | default "cluster.local" | trimAll "." }}"
    - localhost # for kubectl port-forward
    {{- with .hosts }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- if and .issuer (not .clusterSecret) (include "tenantry.hasGossip" $) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-cluster-tls
  {{- include "tenantry.metadata" $ | nindent 2 }}
spec:
  secretName: {{ $name }}-cluster-tls
  issuerRef:
    {{- toYaml .issuer | nindent 4 }}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  dnsNames: [tenantry-node] # nodes ask each other for this name
{{- end }}
{{- end }}
