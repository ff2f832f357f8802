# The pods add the key `record`, which Helm leaves alone.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list . "-cluster") | nindent 2 }}
  annotations:
    # Argo CD does not sync if only the hook has changed.
    checksum/certificates: {{ list (include "quorate.subjects" .) .Values.tls.renew | toJson | sha256sum | quote }}
data:
  {{- include "quorate.fixed" . | indent 2 }}
  bootstrap: {{ ternary "wait-for-file" "found" .Values.restore.waitForFile }}
