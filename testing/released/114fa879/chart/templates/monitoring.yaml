{{- if .Values.monitoring.enabled }}
{{- $cluster := print .Release.Namespace "/" (include "quorate.name" .) }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "quorate.metadata" (list . "" .Values.monitoring.labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "quorate.labels" . | nindent 6 }}
  # The alerts and the Grafana dashboard rely on these labels.
  endpoints:
    {{- range $port, $job := dict "metrics" "quorate" "backup-metrics" "quorate-backup" }}
    - port: {{ $port }}
      relabelings:
        - {targetLabel: job, replacement: {{ $job }}}
        - {targetLabel: cluster, replacement: {{ quote $cluster }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
    {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "quorate.metadata" (list . "" .Values.monitoring.labels) | nindent 2 }}
spec:
  groups:
    {{- range (.Files.Get "alerts.yaml" | fromYaml).groups }}
    {{- if or $.Values.backup.store (eq .name "quorate-cluster") }}
    - name: {{ .name }}
      rules:
        {{- /* Each release alerts only on its own series, and scrapes no hosts. */}}
        {{- range .rules }}
        {{- if not (contains "quorate-machines" .expr) }}
        {{- $expr := regexReplaceAll `quorate_backup_\w+` .expr `${0}{job="quorate-backup"}` }}
        {{- /* A release that is installed must have members, even if none of its pods has an address. */}}
        {{- if eq (.alert | default "") "ClusterDown" }}
        {{- $expr = print `absent(up{job="quorate"}) or on (cluster) ` $expr }}
        {{- end }}
        {{- $expr = regexReplaceAll `\b(up|(etcd_|grpc_server_|quorate[_:])\w+)\b` $expr (printf "${0}{cluster=%q}" $cluster) }}
        - {{ replace "}{" ", " $expr | set . "expr" | toJson }}
        {{- end }}
        {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
