{{- $name := include "quorate.name" . }}
{{- $context := dict "Values" .Values "Release" .Release "Chart" .Chart "isHook" true }}

{{- /* Takes the root context and a weight. Argo CD runs pre-install and pre-upgrade hooks before every sync. */}}
{{- define "quorate.hookMetadata" -}}
{{ include "quorate.metadata" (list (first .) "-hook") }}
annotations:
  helm.sh/hook: pre-install,pre-upgrade,pre-rollback
  helm.sh/hook-weight: {{ last . | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{- /* The fields of `Proposal` in backup-agent/src/pod/proposal.rs. */}}
{{- $proposal := dict
  "owner" (include "quorate.owner" .)
  "replicas" .Values.replicaCount
  "podChecksum" (include "quorate.memberPodChecksum" .)
  "fixed" (include "quorate.fixed" . | fromYaml)
  "etcdTag" (eq .Values.server "etcd" | ternary (include "quorate.text" ((.Values.etcd).image).tag) nil)
  "labels" (include "quorate.allLabels" (list .) | fromYaml)
  "certificates" (.Values.tls.issuerRef | empty | ternary (include "quorate.subjects" . | fromJson) dict)
  "renew" .Values.tls.renew
  "needsPassword" (and .Values.auth.enabled (not .Values.auth.existingSecret) | empty | not)
-}}

# The members' role has no access to Secrets. This account is deleted with the hook.
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "quorate.hookMetadata" (list . -1) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "quorate.hookMetadata" (list . -1) | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ $name }}-ca, {{ $name }}-tls, {{ $name }}-client-tls, {{ $name }}-root]
    verbs: [get, update]
  {{- if or $proposal.certificates $proposal.needsPassword }}
  # Kubernetes cannot restrict this verb to names.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  {{- end }}
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ $name }}-cluster]
    verbs: [get, update]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "quorate.hookMetadata" (list . -1) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-hook}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-hook, namespace: {{ quote .Release.Namespace }}}
---
# Checks the change against the running cluster, creates the credentials, and removes surplus members.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.hookMetadata" (list . 0) | nindent 2 }}
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 280
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{- include "quorate.podLabels" (list . "hook") | indent 8 }}
      annotations: {{ include "quorate.toolsAnnotations" (list . dict) }}
    spec:
      {{- include "quorate.toolsPodSpec" $context | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: hook
          command: [quorate, backup, pod, hook, {{ toJson $proposal | quote }}]
          env:
            {{- include "quorate.releaseEnv" . | nindent 12 }}
            {{- include "quorate.accessEnv" (list $context "ETCDCTL") | indent 12 }}
          {{- include "quorate.toolsContainer" $context | nindent 10 }}
