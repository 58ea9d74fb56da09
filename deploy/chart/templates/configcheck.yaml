{{- /* Many values restart no pod, so a mistake in them would show only at a node's next start. */}}
{{- $obstacle := include "tenantry.configCheck.obstacle" . }}
{{- if and (include "tenantry.configCheck.isWanted" .) (not $obstacle) }}
apiVersion: batch/v1
kind: Job
metadata:
  # Each revision has its own name, so that an automatic rollback does not replace a failed job.
  name: {{ include "tenantry.name" . }}-check-{{ .Release.Revision }}
  {{- include "tenantry.metadata" . | nindent 2 }}
  annotations:
    {{- if include "tenantry.configCheck.awaited" . }}
    helm.sh/hook: post-upgrade
    {{- else if .Release.IsUpgrade }}
    # A refused upgrade stays in the history, where "helm rollback" can choose it.
    helm.sh/hook: pre-upgrade,pre-rollback
    {{- else }}
    helm.sh/hook: pre-upgrade
    {{- end }}
    {{- /* A failed job stays for its TTL, with its log. Do not ask Helm to print that log: Flux's
    helm-controller 1.4 to 1.6 crashes on it, and later ones and Terraform discard it. */}}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # The second attempt replaces a pod on a lost machine. A podFailurePolicy would wait for that pod.
  backoffLimit: 1
  activeDeadlineSeconds: 600 # Argo CD has no timeout of its own
  ttlSecondsAfterFinished: 3600
  template:
    {{- include "tenantry.configCheck.pod" . | fromYaml | toYaml | nindent 4 }}
{{- end }}
