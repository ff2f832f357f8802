# The DaemonSet needs this Secret:
#   kubectl -n kube-system create secret generic quorate-backup-agent --from-file=s3-access-key-id --from-file=s3-secret-access-key
apiVersion: apps/v1
kind: DaemonSet
metadata:
  labels:
    app.kubernetes.io/name: quorate-backup-agent
  name: quorate-backup-agent
  namespace: kube-system
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate-backup-agent
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quorate-backup-agent
    spec:
      automountServiceAccountToken: false
      containers:
      - command:
        - quorate-backup-agent
        - run
        env:
        - name: QUORATE_BACKUP_SCHEDULE
          value: 0 * * * *
        - name: QUORATE_BACKUP_KEEP_HOURLY
          value: '24'
        - name: QUORATE_BACKUP_KEEP_DAILY
          value: '7'
        - name: QUORATE_BACKUP_KEEP_WEEKLY
          value: '5'
        - name: QUORATE_BACKUP_KEEP_MONTHLY
          value: '12'
        - name: QUORATE_BACKUP_S3_ACCESS_KEY_ID_FILE
          value: /etc/quorate/s3-access-key-id
        - name: QUORATE_BACKUP_S3_SECRET_ACCESS_KEY_FILE
          value: /etc/quorate/s3-secret-access-key
        - name: QUORATE_BACKUP_SPOOL_DIR
          value: /tmp
        - name: QUORATE_BACKUP_STATUS_FILE
          value: /tmp/status.json
        - name: QUORATE_BACKUP_METRICS_ADDRESS
          value: 127.0.0.1:9379
        - name: QUORATE_BACKUP_ENDPOINTS
          value: https://127.0.0.1:2379
        - name: QUORATE_BACKUP_CACERT
          value: /etc/etcd/ca.crt
        - name: QUORATE_BACKUP_CERT
          value: /etc/etcd/client.crt
        - name: QUORATE_BACKUP_KEY
          value: /etc/etcd/client.key
        - name: QUORATE_KUBECTL_DAEMON_SET
          value: '1'
        - name: ETCDCTL_ENDPOINTS
          value: $(QUORATE_BACKUP_ENDPOINTS)
        - name: ETCDCTL_CACERT
          value: $(QUORATE_BACKUP_CACERT)
        - name: ETCDCTL_CERT
          value: $(QUORATE_BACKUP_CERT)
        - name: ETCDCTL_KEY
          value: $(QUORATE_BACKUP_KEY)
        - name: AWS_EC2_METADATA_DISABLED
          value: 'true'
        - name: QUORATE_BACKUP_DELTA_EVERY
          value: 10s
        - name: QUORATE_BACKUP_DRILL_SCHEDULE
          value: '@weekly'
        - name: QUORATE_BACKUP_JITTER
          value: 5m
        - name: QUORATE_BACKUP_S3_REGION
          value: us-east-1
        - name: QUORATE_BACKUP_SERVER_BINARY
          value: quorate-server
        - name: QUORATE_BACKUP_STORE
          value: s3://backups/prod
        image: quorate-tools:0.4.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 5
          httpGet:
            host: 127.0.0.1
            path: /metrics
            port: 9379
          periodSeconds: 30
          timeoutSeconds: 10
        name: agent
        readinessProbe:
          httpGet:
            host: 127.0.0.1
            path: /health
            port: 9379
          periodSeconds: 5
          timeoutSeconds: 5
        resources:
          requests:
            cpu: 50m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
          runAsGroup: 0
          runAsUser: 0
          seccompProfile:
            type: RuntimeDefault
        volumeMounts:
        - mountPath: /etc/etcd/ca.crt
          name: etcd-ca
          readOnly: true
        - mountPath: /etc/etcd/client.crt
          name: etcd-cert
          readOnly: true
        - mountPath: /etc/etcd/client.key
          name: etcd-key
          readOnly: true
        - mountPath: /etc/quorate
          name: secrets
          readOnly: true
        - mountPath: /tmp
          name: spool
      dnsPolicy: Default
      enableServiceLinks: false
      hostNetwork: true
      nodeSelector:
        node-role.kubernetes.io/control-plane: ''
      terminationGracePeriodSeconds: 60
      tolerations:
      - effect: NoSchedule
        key: node-role.kubernetes.io/control-plane
        operator: Exists
      volumes:
      - hostPath:
          path: /etc/kubernetes/pki/etcd/ca.crt
          type: File
        name: etcd-ca
      - hostPath:
          path: /etc/kubernetes/pki/etcd/healthcheck-client.crt
          type: File
        name: etcd-cert
      - hostPath:
          path: /etc/kubernetes/pki/etcd/healthcheck-client.key
          type: File
        name: etcd-key
      - name: secrets
        secret:
          defaultMode: 256
          secretName: quorate-backup-agent
      - emptyDir: {}
        name: spool
