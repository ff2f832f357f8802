{{- if (.Values.networkPolicy).enabled }}
# `kubectl quorate` and the probes need no rule, because they connect from the pod's own node.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "quorate.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "quorate.labels" . | nindent 14 }}
    # The metrics of the members and of the backup agent.
    - ports: [{port: 2381}, {port: 9379}]
    - ports: [{port: 2379}]
      {{- if not (dig "allowExternal" true .Values.networkPolicy) }}
      from:
        - podSelector:
            matchLabels: { {{- include "quorate.name" . }}-client: "true"}
      {{- end }}
    {{- include "quorate.items" .Values.networkPolicy.extraIngress | indent 4 }}
{{- end }}
