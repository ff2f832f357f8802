{{- if .Values.tls.issuerRef }}
{{- range $secret, $subject := include "quorate.subjects" . | fromJson }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "quorate.metadata" (list $ (trimPrefix (include "quorate.name" $) $secret)) | nindent 2 }}
spec:
  secretName: {{ $secret }}
  issuerRef: {{ toJson $.Values.tls.issuerRef }}
  usages: [digital signature, key encipherment, server auth, client auth]
  {{- toYaml $subject | nindent 2 }}
{{- end }}
{{- end }}
