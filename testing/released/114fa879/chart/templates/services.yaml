apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
  {{- with (.Values.service).annotations }}
  annotations: {{- include "quorate.strings" . | indent 4 }}
  {{- end }}
spec:
  type: {{ (.Values.service).type | default "ClusterIP" }}
  selector: {{- include "quorate.memberLabels" . | nindent 4 }}
  ports:
    - {name: client, port: 2379}
---
apiVersion: v1
kind: Service
metadata: {{- include "quorate.metadata" (list . "-headless") | nindent 2 }}
spec:
  clusterIP: None
  # Members must find each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "quorate.memberLabels" . | nindent 4 }}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
