{{- if .Values.backup.store }}
# A separate pod, so that a failing store never makes a member unready.
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "quorate.metadata" (list . "-backup") | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "quorate.backupLabels" . | nindent 6 }}
  strategy: {type: Recreate}
  template:
    metadata:
      labels: {{- include "quorate.podLabels" (list . "backup") | indent 8 }}
      annotations: {{ include "quorate.toolsAnnotations" (list . (dict "kubectl.kubernetes.io/default-container" "agent")) }}
    spec:
      {{- include "quorate.toolsPodSpec" . | nindent 6 }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      initContainers:
        - name: settle
          command: [quorate, backup, pod, settle, {{ quote .Values.replicaCount }}]
          env:
            - {name: QUORATE_BACKUP_STORE, value: {{ quote .Values.backup.store }}}
            {{- include "quorate.releaseEnv" . | nindent 12 }}
            {{- include "quorate.accessEnv" (list . "ETCDCTL") | indent 12 }}
          {{- include "quorate.toolsContainer" . | nindent 10 }}
      containers:
        - name: agent
          command: [quorate, backup, run, "--metrics-address=0.0.0.0:9379"]
          args:
            - {{ print "--schedule=" .Values.backup.schedule | quote }}
            {{- with .Values.backup.defragSchedule }}
            - {{ print "--defrag-schedule=" . | quote }}
            {{- end }}
          env:
            - {name: QUORATE_BACKUP_ENDPOINTS, value: {{ include "quorate.podUrls" . | quote }}}
            - {name: QUORATE_BACKUP_STATUS_FILE, value: /tmp/status.json}
            {{- include "quorate.adviceEnv" . | nindent 12 }}
            {{- include "quorate.accessEnv" (list . "QUORATE_BACKUP") | indent 12 }}
            {{- include "quorate.backupDefaults" . | indent 12 }}
            {{- include "quorate.storeEnv" (list . .Values.backup.store) | indent 12 }}
            {{- include "quorate.items" .Values.extraEnv | indent 12 }}
          ports:
            - {name: backup-metrics, containerPort: 9379}
          # The pod is not ready while backups fail.
          readinessProbe:
            httpGet: {port: backup-metrics, path: /health}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {port: backup-metrics, path: /metrics}
            periodSeconds: 30
            timeoutSeconds: 10
            failureThreshold: 5
          {{- include "quorate.toolsContainer" . | nindent 10 }}
---
apiVersion: v1
kind: Service
metadata: {{- include "quorate.metadata" (list . "-backup") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "quorate.backupLabels" . | nindent 4 }}
  ports:
    - {name: backup-metrics, port: 9379}
{{- end }}
