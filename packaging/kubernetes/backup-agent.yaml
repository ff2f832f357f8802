# Backs up a kubeadm cluster's etcd from every control plane node. The agents elect one that takes the backups.
# `kubectl quorate backup setup` completes and applies this manifest. To apply it yourself, see docs/kubernetes.md.
# Drills then use quorate-server, because this file does not know your etcd's image.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: quorate-backup-agent
  namespace: kube-system
  labels:
    app.kubernetes.io/name: quorate-backup-agent
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate-backup-agent
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quorate-backup-agent
    spec:
      nodeSelector:
        node-role.kubernetes.io/control-plane: ""
      tolerations:
        - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
      # The agent connects to the node's own member, and uses the node's DNS. It needs neither the pod network nor the API server.
      hostNetwork: true
      dnsPolicy: Default
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      containers:
        - name: agent
          image: quorate-tools:0.5.0
          imagePullPolicy: IfNotPresent
          command: [quorate-backup-agent, run]
          envFrom:
            - configMapRef: {name: quorate-backup-agent}
          # These take precedence over the ConfigMap.
          env:
            - {name: QUORATE_BACKUP_SCHEDULE, value: "0 * * * *"}
            - {name: QUORATE_BACKUP_KEEP_HOURLY, value: "24"}
            - {name: QUORATE_BACKUP_KEEP_DAILY, value: "7"}
            - {name: QUORATE_BACKUP_KEEP_WEEKLY, value: "5"}
            - {name: QUORATE_BACKUP_KEEP_MONTHLY, value: "12"}
            - {name: QUORATE_BACKUP_S3_ACCESS_KEY_ID_FILE, value: /etc/quorate/s3-access-key-id}
            - {name: QUORATE_BACKUP_S3_SECRET_ACCESS_KEY_FILE, value: /etc/quorate/s3-secret-access-key}
            - {name: QUORATE_BACKUP_SPOOL_DIR, value: /tmp}
            - {name: QUORATE_BACKUP_STATUS_FILE, value: /tmp/status.json}
            - {name: QUORATE_BACKUP_METRICS_ADDRESS, value: "127.0.0.1:9379"}
            - {name: QUORATE_BACKUP_ENDPOINTS, value: "https://127.0.0.1:2379"}
            - {name: QUORATE_BACKUP_CACERT, value: /etc/etcd/ca.crt}
            - {name: QUORATE_BACKUP_CERT, value: /etc/etcd/client.crt}
            - {name: QUORATE_BACKUP_KEY, value: /etc/etcd/client.key}
            # Makes the agent's alerts name commands that work on a node.
            - {name: QUORATE_KUBECTL_DAEMON_SET, value: "1"}
            # For the dashboard and `quorate ctl` under `kubectl exec`.
            - {name: ETCDCTL_ENDPOINTS, value: $(QUORATE_BACKUP_ENDPOINTS)}
            - {name: ETCDCTL_CACERT, value: $(QUORATE_BACKUP_CACERT)}
            - {name: ETCDCTL_CERT, value: $(QUORATE_BACKUP_CERT)}
            - {name: ETCDCTL_KEY, value: $(QUORATE_BACKUP_KEY)}
          # The pod is not ready while backups fail.
          readinessProbe:
            httpGet: {host: 127.0.0.1, port: 9379, path: /health}
            periodSeconds: 5
            timeoutSeconds: 5
          # Not /health: a restart does not repair the store or the cluster.
          livenessProbe:
            httpGet: {host: 127.0.0.1, port: 9379, path: /metrics}
            periodSeconds: 30
            timeoutSeconds: 10
            failureThreshold: 5
          resources:
            requests: {cpu: 50m, memory: 128Mi}
          securityContext:
            # Only root can read kubeadm's keys.
            runAsUser: 0
            runAsGroup: 0
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: etcd-ca, mountPath: /etc/etcd/ca.crt, readOnly: true}
            - {name: etcd-cert, mountPath: /etc/etcd/client.crt, readOnly: true}
            - {name: etcd-key, mountPath: /etc/etcd/client.key, readOnly: true}
            - {name: secrets, mountPath: /etc/quorate, readOnly: true}
            - {name: spool, mountPath: /tmp}
      volumes:
        # Single files, because their directory also holds the CA's private key. The pod sees what
        # `kubeadm certs renew` writes. If another tool replaces the files by renaming, restart the pod.
        - name: etcd-ca
          hostPath: {path: /etc/kubernetes/pki/etcd/ca.crt, type: File}
        - name: etcd-cert
          hostPath: {path: /etc/kubernetes/pki/etcd/healthcheck-client.crt, type: File}
        - name: etcd-key
          hostPath: {path: /etc/kubernetes/pki/etcd/healthcheck-client.key, type: File}
        - name: secrets
          # 256 is mode 0400. Not every parser reads octal numbers.
          secret: {secretName: quorate-backup-agent, defaultMode: 256}
        # Needs room for one snapshot of the database.
        - name: spool
          emptyDir: {}
