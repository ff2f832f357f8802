{{/* A member's settings and variables. None may depend on replicaCount, or scaling would restart the pods. */}}

{{/* The server's config file. The init container adds the member's identity. */}}
{{- define "quorate.settings" -}}
listen-client-urls: {{ include "quorate.scheme" . }}://0.0.0.0:2379
listen-peer-urls: {{ include "quorate.scheme" . }}://0.0.0.0:2380
listen-metrics-urls: http://0.0.0.0:2381
{{- /* Unlike the flag, the config file of some etcd releases disables it by default. */}}
enable-grpc-gateway: true
{{- if .Values.tls.enabled }}
client-transport-security:
  cert-file: /etc/quorate/tls/tls.crt
  key-file: /etc/quorate/tls/tls.key
  {{- if .Values.tls.clientAuth }}
  trusted-ca-file: /etc/quorate/tls/ca.crt
  client-cert-auth: true
  {{- end }}
peer-transport-security:
  cert-file: /etc/quorate/tls/tls.crt
  key-file: /etc/quorate/tls/tls.key
  trusted-ca-file: /etc/quorate/tls/ca.crt
  client-cert-auth: true
  {{- if not .Values.tls.existingSecret }}
  {{- /* The same CA signs the clients' certificates, which must not open the peer port. */}}
  allowed-cn: [{{ print (include "quorate.name" .) "-member" | quote }}]
  {{- end }}
{{- end }}
{{- range $name, $value := .Values.config }}
{{- if regexMatch "^(name|data-dir|wal-dir|force-new-cluster|(listen|advertise|initial-advertise|initial-cluster|discovery).*|.*-transport-security)$" $name }}
{{- fail (print "config." $name " cannot be set, because the chart manages it") }}
{{- end }}
{{- /* etcd reads this number as a string. */}}
{{ quote $name }}: {{ eq $name "auto-compaction-retention" | ternary (include "quorate.text" $value) $value | toJson }}
{{- end }}
{{- end }}

{{- define "quorate.memberEnv" -}}
- name: QUORATE_POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: ETCDCTL_ENDPOINTS
  value: {{ include "quorate.scheme" . }}://$(QUORATE_POD_NAME).{{ include "quorate.podDomain" . }}:2379
{{ include "quorate.adviceEnv" . }}
{{- include "quorate.accessEnv" (list . "ETCDCTL") }}
{{- include "quorate.items" .Values.extraEnv }}
{{- end }}

{{- define "quorate.memberAgentEnv" -}}
{{ include "quorate.memberEnv" . }}
{{ include "quorate.releaseEnv" . }}
- {name: QUORATE_POD_SERVER, value: {{ .Values.server }}}
- name: QUORATE_POD_UID
  valueFrom: {fieldRef: {fieldPath: metadata.uid}}
- name: QUORATE_POD_SETTINGS
  value: {{ include "quorate.settings" . | fromYaml | toJson | quote }}
{{- end }}
