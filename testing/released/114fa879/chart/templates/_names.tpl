{{/* Names, labels and addresses. */}}

{{/* The name of the StatefulSet, and the prefix of all other names. */}}
{{- define "quorate.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* Tells this chart from others in the same Helm release. In a subchart, Chart.Name is its alias. */}}
{{- define "quorate.owner" -}}
{{ .Release.Name }}/{{ .Chart.Name }}
{{- end }}

{{/* For selectors. With the release's name, two subcharts would select each other's pods. */}}
{{- define "quorate.labels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ include "quorate.name" . | quote }}
{{- end }}

{{- define "quorate.memberLabels" -}}
{{ include "quorate.labels" . }}
app.kubernetes.io/component: member
{{- end }}

{{- define "quorate.backupLabels" -}}
{{ include "quorate.labels" . }}
app.kubernetes.io/component: backup
{{- end }}

{{/* Takes the root context and any number of label maps, and adds commonLabels. The first label of a name wins. */}}
{{- define "quorate.allLabels" -}}
{{- $labels := include "quorate.labels" (first .) | fromYaml }}
{{- range append (rest .) (first .).Values.commonLabels }}
{{- $labels = merge $labels (. | default dict) }}
{{- end }}
{{- include "quorate.strings" $labels }}
{{- end }}

{{/* Takes the root context and a component. */}}
{{- define "quorate.podLabels" -}}
{{- include "quorate.allLabels" (list (first .) (dict "app.kubernetes.io/component" (last .)) (first .).Values.podLabels) }}
{{- end }}

{{/*
As JSON, the annotations of a pod that is not a member. Takes the root context and the pod's own annotations.
Two kinds of podAnnotations stay with the members: those that name their containers, ports or volumes, and
requests for a sidecar, which would keep a Job from ending.
*/}}
{{- define "quorate.toolsAnnotations" -}}
{{- $shared := dict }}
{{- range $name, $value := (first .).Values.podAnnotations }}
{{- $text := include "quorate.text" $value }}
{{- $describesMember := regexMatch `^container[.]|^kubectl[.]kubernetes[.]io/default-|(prometheus|velero)[.]io/` $name }}
{{- $addsSidecar := and (regexMatch "inject(ion)?$" $name) (not (has (lower $text) (list "false" "disabled"))) }}
{{- if not (or $describesMember $addsSidecar) }}
{{- $_ := set $shared $name $text }}
{{- end }}
{{- end }}
{{- mergeOverwrite $shared (last .) | toJson }}
{{- end }}

{{/* Takes the root context, a suffix for the name, and optionally more labels. */}}
{{- define "quorate.metadata" -}}
{{- $root := first . -}}
name: {{ print (include "quorate.name" $root) (index . 1) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels: {{- include "quorate.allLabels" (prepend (rest (rest .)) $root) | indent 2 }}
{{- end }}

{{- define "quorate.scheme" -}}
{{ ternary "https" "http" .Values.tls.enabled }}
{{- end }}

{{- define "quorate.podDomain" -}}
{{ include "quorate.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "quorate.serviceUrl" -}}
{{ include "quorate.scheme" . }}://{{ include "quorate.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:2379
{{- end }}

{{- define "quorate.backupUrl" -}}
http://{{ include "quorate.name" . }}-backup:9379
{{- end }}

{{- define "quorate.podUrls" -}}
{{- range until (int .Values.replicaCount) -}}
{{ if . }},{{ end }}{{ include "quorate.scheme" $ }}://{{ include "quorate.name" $ }}-{{ . }}.{{ include "quorate.podDomain" $ }}:2379
{{- end }}
{{- end }}

{{- define "quorate.plugin" -}}
kubectl quorate -n {{ .Release.Namespace }} sts/{{ include "quorate.name" . }}
{{- end }}

{{- define "quorate.rootSecret" -}}
{{ .Values.auth.existingSecret | default (print (include "quorate.name" .) "-root") }}
{{- end }}

{{/* As JSON, the subjects of the certificates that the chart provides, by the names of their Secrets. */}}
{{- define "quorate.subjects" -}}
{{- $subjects := dict }}
{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) }}
{{- $name := include "quorate.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $hosts := list "localhost" }}
{{- range list "" (print "." $namespace) (print "." $namespace ".svc") (print "." $namespace ".svc." .Values.clusterDomain) }}
{{- $hosts = concat $hosts (list (print $name .) (print "*." $name "-headless" .)) }}
{{- end }}
{{- $hosts = concat $hosts (.Values.tls.extraDnsNames | default list) }}
{{- $addresses := prepend (.Values.tls.extraIpAddresses | default list) "127.0.0.1" }}
{{- $_ := set $subjects (print $name "-tls") (dict "commonName" (print $name "-member") "dnsNames" $hosts "ipAddresses" $addresses) }}
{{- /* With authentication, etcd's JSON gateway rejects a client certificate that has a common name. */}}
{{- $_ = set $subjects (print $name "-client-tls") (dict "dnsNames" (list (print $name "-client"))) }}
{{- end }}
{{- toJson $subjects }}
{{- end }}

{{/* The settings that cannot change once the cluster is founded. */}}
{{- define "quorate.fixed" -}}
{{- include "quorate.strings" (dict "server" .Values.server "tls.enabled" .Values.tls.enabled "clusterDomain" .Values.clusterDomain) }}
{{- end }}

{{/* The items of a list, to continue another one. */}}
{{- define "quorate.items" -}}
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* A scalar as text. Helm reads numbers as floats, which toString would print as 1e+06. */}}
{{- define "quorate.text" -}}
{{ kindIs "string" . | ternary . (toJson .) }}
{{- end }}

{{/* The entries of a map whose values Kubernetes accepts only as strings. */}}
{{- define "quorate.strings" -}}
{{- range $name, $value := . }}
{{ $name | quote }}: {{ include "quorate.text" $value | quote }}
{{- end }}
{{- end }}
