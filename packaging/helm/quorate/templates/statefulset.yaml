{{- define "quorate.memberPod" }}
    metadata:
      labels: {{- include "quorate.podLabels" (list . "member") | indent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: etcd
        {{- include "quorate.strings" .Values.podAnnotations | indent 8 }}
    spec:
      {{- include "quorate.podSpec" . | nindent 6 }}
      # A recovery runs in the sidecar, and has to stop the server.
      shareProcessNamespace: true
      {{- $members := dict "matchLabels" (include "quorate.memberLabels" . | fromYaml) }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range . }}
        - {{ set (deepCopy .) "labelSelector" (.labelSelector | default $members) | toJson }}
        {{- end }}
      {{- end }}
      affinity:
        {{- range $kind, $rules := .Values.affinity }}
        {{ $kind }}: {{ toJson $rules }}
        {{- end }}
        {{- if not (hasKey (.Values.affinity | default dict) "podAntiAffinity") }}
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {{ toJson $members }}}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
            - weight: 100
              podAffinityTerm: {topologyKey: {{ . }}, labelSelector: {{ toJson $members }}}
            {{- end }}
        {{- end }}
      initContainers:
        # The sidecar comes first, so that a recovery can read the volume while `prepare` waits.
        - name: agent
          restartPolicy: Always
          command: [quorate, backup, pod, watch]
          env:
            {{- include "quorate.memberAgentEnv" . | nindent 12 }}
            {{- include "quorate.accessEnv" (list . "QUORATE_BACKUP") | indent 12 }}
            {{- include "quorate.storeEnv" (list . .Values.backup.store) | indent 12 }}
          {{- include "quorate.toolsContainer" . | nindent 10 }}
            - {name: data, mountPath: /var/lib/etcd}
        - name: prepare
          command: [quorate, backup, pod, prepare{{ with .Values.restore.clusterId }}, --cluster-id, {{ quote . }}{{ end }}{{ if not .Values.restore.store }}, --empty{{ end }}]
          {{- with .Values.restore.backup }}
          args: [--from-backup, {{ quote . }}]
          {{- end }}
          env:
            {{- include "quorate.memberAgentEnv" . | nindent 12 }}
            {{- include "quorate.storeEnv" (list . (.Values.restore.store | default .Values.backup.store)) | indent 12 }}
          {{- include "quorate.toolsContainer" . | nindent 10 }}
            - {name: data, mountPath: /var/lib/etcd}
      containers:
        - name: etcd
          {{- if eq .Values.server "etcd" }}
          {{- with .Values.etcd.image }}
          image: {{ print .repository ":" (include "quorate.text" .tag) | quote }}
          imagePullPolicy: {{ .pullPolicy }}
          {{- end }}
          {{- else }}
          {{- include "quorate.toolsImage" . | nindent 10 }}
          {{- end }}
          command:
            - {{ eq .Values.server "etcd" | ternary "etcd" "quorate-server" }}
            - --config-file=/var/lib/etcd/member.yaml
          env: {{- include "quorate.memberEnv" . | nindent 12 }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          readinessProbe:
            httpGet: {port: metrics, path: /readyz}
            periodSeconds: 2
            timeoutSeconds: 5
          # Five minutes, because etcd does not respond while it loads or defragments its database.
          livenessProbe:
            httpGet: {port: metrics, path: /livez}
            initialDelaySeconds: 60
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 30
          resources: {{ toJson .Values.resources }}
          {{- include "quorate.container" . | nindent 10 }}
            - {name: data, mountPath: /var/lib/etcd}
{{- end }}

{{- /* The hook compares this with the installed one, to learn whether the pods will restart. */}}
{{- define "quorate.memberPodChecksum" }}
{{- include "quorate.memberPod" . | fromYaml | toJson | sha256sum }}
{{- end -}}

apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
  annotations:
    checksum/pod-template: {{ include "quorate.memberPodChecksum" . | quote }}
    quorate/owner: {{ include "quorate.owner" . | quote }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ include "quorate.name" . }}-headless
  # No member is ready until a majority runs.
  podManagementPolicy: Parallel
  # Lets the others find a member's new address before a rolling update stops the next one.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "quorate.memberLabels" . | nindent 6 }}
  template: {{- include "quorate.memberPod" . }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- with .Values.persistence.annotations }}
        annotations: {{- include "quorate.strings" . | indent 10 }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.persistence.size }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "quorate.memberLabels" . | nindent 6 }}
