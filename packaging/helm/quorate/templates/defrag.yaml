{{- if and .Values.backup.defragSchedule (not .Values.backup.store) }}
# With a store, the backup agent defragments instead, so that it never does so during a backup.
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- /* The name of a CronJob has at most 52 characters. */}}
  name: {{ include "quorate.name" . | trunc 45 }}-defrag
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "quorate.allLabels" (list .) | indent 4 }}
spec:
  schedule: {{ quote .Values.backup.defragSchedule }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  # A missed run is not made up, because its time was chosen for low traffic.
  startingDeadlineSeconds: 600
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      backoffLimit: 0
      activeDeadlineSeconds: 3600
      template:
        metadata:
          labels: {{- include "quorate.podLabels" (list . "defrag") | indent 12 }}
          annotations: {{ include "quorate.toolsAnnotations" (list . dict) }}
        spec:
          {{- include "quorate.toolsPodSpec" . | nindent 10 }}
          automountServiceAccountToken: false
          restartPolicy: Never
          containers:
            - name: defrag
              command: [quorate, backup, pod, defrag, {{ quote .Values.replicaCount }}]
              env:
                {{- include "quorate.releaseEnv" . | nindent 16 }}
                {{- include "quorate.accessEnv" (list . "ETCDCTL") | indent 16 }}
                {{- range $name, $value := .Values.backup.env }}
                {{- if hasPrefix "QUORATE_BACKUP_DEFRAG_" $name }}
                - {name: {{ quote $name }}, value: {{ include "quorate.text" $value | quote }}}
                {{- end }}
                {{- end }}
              {{- include "quorate.toolsContainer" . | nindent 14 }}
{{- end }}
