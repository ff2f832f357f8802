{{- /* Takes the root context and a suffix for the name. Ends where the container begins. */}}
{{- define "quorate.testPod" -}}
{{- $root := first . -}}
apiVersion: v1
kind: Pod
metadata:
  {{- include "quorate.metadata" (list $root (last .) (include "quorate.podLabels" (list $root "test") | fromYaml)) | nindent 2 }}
  annotations: {{ include "quorate.toolsAnnotations" (list $root (dict "helm.sh/hook" "test")) }}
spec:
  {{- include "quorate.toolsPodSpec" $root | nindent 2 }}
  automountServiceAccountToken: false
  restartPolicy: Never
  containers:
{{- end -}}

{{ include "quorate.testPod" (list . "-test") }}
    - name: health
      command: [quorate, ctl, endpoint, health, --dial-timeout=10s, --command-timeout=30s]
      env:
        # Pods are named, because one that waits to join is not in the member list.
        - name: ETCDCTL_ENDPOINTS
          value: {{ include "quorate.serviceUrl" . }},{{ include "quorate.podUrls" . }}
        {{- include "quorate.accessEnv" (list . "ETCDCTL") | indent 8 }}
      {{- include "quorate.toolsContainer" . | nindent 6 }}
{{- if .Values.backup.store }}
---
{{ include "quorate.testPod" (list . "-test-backup") }}
    - name: backup
      command: [quorate, backup, pod, check-backups, {{ include "quorate.backupUrl" . | quote }}]
      env:
        - {name: QUORATE_BACKUP_STORE, value: {{ quote .Values.backup.store }}}
        {{- include "quorate.releaseEnv" . | nindent 8 }}
      {{- include "quorate.toolsContainer" . | nindent 6 }}
{{- end }}
