apiVersion: v1
kind: Pod
metadata:
  {{- include "quorate.metadata" (list . "-test") | nindent 2 }}
  annotations: {helm.sh/hook: test}
spec:
  {{- include "quorate.toolsPodSpec" . | nindent 2 }}
  automountServiceAccountToken: false
  restartPolicy: Never
  containers:
    - name: health
      command: [quoratectl, endpoint, health, --dial-timeout=10s, --command-timeout=30s]
      env:
        # Pods are named, because one that waits to join is not in the member list.
        - name: ETCDCTL_ENDPOINTS
          value: {{ include "quorate.serviceUrl" . }},{{ include "quorate.podUrls" . }}
        {{- include "quorate.accessEnv" (list . "ETCDCTL") | indent 8 }}
      {{- include "quorate.toolsContainer" . | nindent 6 }}
