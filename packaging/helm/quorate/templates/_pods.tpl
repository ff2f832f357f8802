{{/*
The parts that the release's pods share. The hook adds `isHook` to the root context. It runs before
the Secrets and the release's other objects exist, so its pod must start without them.
*/}}

{{- define "quorate.podSpec" -}}
serviceAccountName: {{ print (include "quorate.name" .) (.isHook | empty | ternary "" "-hook") | quote }}
{{- /* A Service named etcd would set ETCD_PORT and the like. */}}
enableServiceLinks: false
{{- $restricted := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- $_ := set $restricted "fsGroupChangePolicy" "OnRootMismatch" }}
{{- $custom := .Values.podSecurityContext | default dict }}
{{- $custom = dig "enabled" true $custom | ternary (omit $custom "enabled") dict }}
securityContext: {{ mergeOverwrite $restricted $custom | toJson }}
{{- range $name := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $name }}
{{ $name }}: {{ toJson . }}
{{- end }}
{{- end }}
volumes:
  - {name: tmp, emptyDir: {}}
  {{- if .Values.tls.enabled }}
  - name: tls
    secret:
      secretName: {{ .Values.tls.existingSecret | default (print (include "quorate.name" .) "-tls") | quote }}
      {{- if .isHook }}
      optional: true
      {{- end }}
  {{- end }}
  {{- with .Values.backup.existingSecret }}
  {{- /* Members must start even if the store's credentials are missing. */}}
  - name: backup
    secret: {secretName: {{ quote . }}, optional: true}
  {{- end }}
  {{- if not .isHook }}
  {{- include "quorate.items" .Values.extraVolumes | indent 2 }}
  {{- end }}
{{- end }}

{{/* For all pods but the members. */}}
{{- define "quorate.toolsPodSpec" -}}
{{ include "quorate.podSpec" . }}
{{- with (.Values.affinity).nodeAffinity }}
affinity: {nodeAffinity: {{ toJson . }}}
{{- end }}
{{- end }}

{{/* Ends with the volume mounts, so that the caller can add more. */}}
{{- define "quorate.container" -}}
securityContext:
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  readOnlyRootFilesystem: true
terminationMessagePolicy: FallbackToLogsOnError
volumeMounts:
  - {name: tmp, mountPath: /tmp}
  {{- if .Values.tls.enabled }}
  - {name: tls, mountPath: /etc/quorate/tls, readOnly: true}
  {{- end }}
  {{- if not .isHook }}
  {{- include "quorate.items" .Values.extraVolumeMounts | indent 2 }}
  {{- end }}
{{- end }}

{{- define "quorate.toolsImage" -}}
{{- $tag := include "quorate.text" (.Values.image.tag | default .Chart.AppVersion) -}}
image: {{ print .Values.image.repository ":" $tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- define "quorate.toolsContainer" -}}
{{ include "quorate.toolsImage" . }}
resources: {{ toJson .Values.agentResources }}
{{ include "quorate.container" . }}
  {{- if .Values.backup.existingSecret }}
  - {name: backup, mountPath: /etc/quorate/backup, readOnly: true}
  {{- end }}
{{- end }}

{{/* Takes the root context, and the variables' prefix: ETCDCTL or QUORATE_BACKUP. */}}
{{- define "quorate.accessEnv" -}}
{{- $root := first . }}
{{- if $root.Values.tls.enabled }}
- {name: {{ last . }}_CACERT, value: /etc/quorate/tls/ca.crt}
- {name: {{ last . }}_CERT, value: /etc/quorate/tls/tls.crt}
- {name: {{ last . }}_KEY, value: /etc/quorate/tls/tls.key}
{{- end }}
{{- if $root.Values.auth.enabled }}
{{- $key := and $root.Values.auth.existingSecret $root.Values.auth.existingSecretPasswordKey | default "password" }}
- {name: {{ last . }}_USER, value: root}
- name: {{ last . }}_PASSWORD
  valueFrom:
    secretKeyRef: {name: {{ include "quorate.rootSecret" $root | quote }}, key: {{ quote $key }}{{ if $root.isHook }}, optional: true{{ end }}}
{{- end }}
{{- end }}

{{/* Takes the root context and a store's URL, which may be empty. */}}
{{- define "quorate.storeEnv" -}}
{{- $backup := (first .).Values.backup }}
{{- with last . }}
{{- $env := dict "QUORATE_BACKUP_STORE" . }}
{{- if $backup.existingSecret }}
{{- $_ := set $env "QUORATE_BACKUP_S3_ACCESS_KEY_ID_FILE" "/etc/quorate/backup/s3-access-key-id" }}
{{- $_ = set $env "QUORATE_BACKUP_S3_SECRET_ACCESS_KEY_FILE" "/etc/quorate/backup/s3-secret-access-key" }}
{{- /* With its own keys, the agent has no use for the node's metadata service, which pods often cannot reach. */}}
{{- $_ = set $env "AWS_EC2_METADATA_DISABLED" "true" }}
{{- end }}
{{- range $name, $value := merge $env ($backup.env | default dict) }}
{{- /* YAML reads an unquoted off as false. */}}
{{- if and (eq (toJson $value) "false") (regexMatch "_(EVERY|SCHEDULE|WITHIN)$" $name) }}
{{- $value = "off" }}
{{- end }}
- {name: {{ quote $name }}, value: {{ include "quorate.text" $value | quote }}}
{{- end }}
{{- end }}
{{- end }}

{{/* The agent's variables that apply unless the values set them. */}}
{{- define "quorate.backupDefaults" -}}
{{- $defaults := dict "QUORATE_BACKUP_DELTA_EVERY" "10s" "QUORATE_BACKUP_DRILL_SCHEDULE" "@weekly" }}
{{- /* A drill's server would exceed limits that were chosen for the agent alone. Without "off", the store's policy would keep its drills. */}}
{{- $limits := (.Values.agentResources).limits | default dict }}
{{- if or (get $limits "memory") (get $limits "ephemeral-storage") }}
{{- $_ := set $defaults "QUORATE_BACKUP_DRILL_SCHEDULE" "off" }}
{{- end }}
{{- range .Values.extraEnv }}
{{- $_ := unset $defaults .name }}
{{- end }}
{{- range $name, $value := $defaults }}
{{- if not (hasKey ($.Values.backup.env | default dict) $name) }}
- {name: {{ $name }}, value: {{ quote $value }}}
{{- end }}
{{- end }}
{{- end }}

{{/* These make the tools give advice for pods instead of hosts, and find the backup agent. */}}
{{- define "quorate.adviceEnv" -}}
- {name: QUORATE_KUBECTL_COMMAND, value: {{ include "quorate.plugin" . | quote }}}
- {name: QUORATE_KUBECTL_CHART, value: "1"}
{{- if .Values.backup.store }}
- {name: QUORATE_KUBECTL_BACKUP_URL, value: {{ include "quorate.backupUrl" . | quote }}}
{{- end }}
{{- end }}

{{- define "quorate.releaseEnv" -}}
- {name: QUORATE_POD_RELEASE, value: {{ include "quorate.name" . | quote }}}
- {name: QUORATE_POD_NAMESPACE, value: {{ quote .Release.Namespace }}}
- {name: QUORATE_POD_SCHEME, value: {{ include "quorate.scheme" . }}}
- {name: QUORATE_POD_DOMAIN, value: {{ include "quorate.podDomain" . | quote }}}
{{- end }}
