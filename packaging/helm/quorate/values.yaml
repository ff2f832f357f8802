# docs/helm.md shows how to use these values. RELEASE stands for fullnameOverride, or else for the
# release's name.

# quorate or etcd. It cannot change later.
server: quorate
# From 1 to 9. Change it with `helm upgrade`, because `kubectl scale` removes no members.
replicaCount: 3

# Replaces the release's name in all names. Set it in a subchart. It cannot change later.
fullnameOverride: ""
# Added to every object, except the volume claims.
commonLabels: {}

# The `quorate-tools` image, from the chart's own release. Both servers need it.
image:
  repository: quorate-tools
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
# The hook runs before a parent chart's objects exist, so these Secrets must not come from one.
imagePullSecrets: []

# For `server: etcd`, 3.6 or later.
etcd:
  image:
    repository: gcr.io/etcd-development/etcd
    # The hook refuses a tag that skips a minor release, or goes back without `downgrade enable`.
    # It cannot check a tag that names no version.
    tag: v3.7.4
    pullPolicy: IfNotPresent

# Settings of etcd's config file, such as `quota-backend-bytes: 4294967296`. etcd ignores unknown ones.
config:
  auto-compaction-mode: periodic
  auto-compaction-retention: 1h

# Without existingSecret or issuerRef, a hook generates a CA and certificates for ten years, in the
# Secrets RELEASE-ca, RELEASE-tls and RELEASE-client-tls. Neither Helm nor Argo CD deletes them.
# Members load a renewed certificate without a restart. The CA must stay the same.
tls:
  # It cannot change later.
  enabled: true
  # Whether clients need a certificate. Members always do.
  clientAuth: true
  # A Secret with the members' ca.crt, tls.crt and tls.key. To renew the certificate, update the Secret.
  # The certificate needs server and client usage, and the names RELEASE.NAMESPACE.svc.cluster.local
  # and *.RELEASE-headless.NAMESPACE.svc.cluster.local. Use a dedicated CA, because the peer port trusts it.
  existingSecret: ""
  # A cert-manager issuer that provides ca.crt, such as {kind: Issuer, name: etcd-ca}.
  # cert-manager then renews the certificates.
  issuerRef: {}
  # Any change reissues the generated certificates, from the same CA:
  # `helm upgrade --reuse-values --set tls.renew=ANY-NEW-TEXT`.
  renew: ""
  # More names and addresses for the members' certificate, such as a load balancer's.
  extraDnsNames: []
  extraIpAddresses: []

# To change the password, run `kubectl quorate user passwd root`, update the Secret, and run
# `kubectl rollout restart` for the StatefulSet and the Deployment RELEASE-backup.
auth:
  # Creates the user root, and enables authentication within seconds of the first pod's start.
  # Setting it back to false does not disable authentication.
  enabled: false
  # A Secret with root's password. By default, a hook generates RELEASE-root.
  existingSecret: ""
  # The password's key in existingSecret.
  existingSecretPasswordKey: password

# The clients' Service. For clients outside Kubernetes, set its type, and add the address that they
# use to tls.extraDnsNames or tls.extraIpAddresses.
service:
  type: ClusterIP
  annotations: {}

# Restricts incoming connections. The metrics ports stay open. If another policy restricts outgoing
# connections, it must allow DNS, the Kubernetes API, the store and the release's own pods.
networkPolicy:
  enabled: false
  # If false, a client must be a pod of this namespace with the label RELEASE-client: "true".
  allowExternal: true
  # More ingress rules, for other clients.
  extraIngress: []

# Kubernetes does not let these change. To enlarge a volume later, edit its claim.
persistence:
  size: 8Gi
  storageClass: ""
  annotations: {}

backup:
  # Enables backups: s3://backups/etcd, or a directory in one of the extraVolumeMounts:
  #   backup: {store: /backups}
  #   extraVolumes: [{name: backups, persistentVolumeClaim: {claimName: etcd-backups}}]
  #   extraVolumeMounts: [{name: backups, mountPath: /backups}]
  # That claim must be ReadWriteMany. The members mount it too, for a recovery, so they cannot start
  # while it is unavailable. If the agent cannot write to it, `helm test --logs` shows the fix, and
  # the agent retries within 15 minutes.
  # A new release does not start empty while it cannot read this store, or if the store has this
  # release's backups. Set restore.store then, or choose another store.
  store: ""
  schedule: "0 * * * *"
  # In UTC. A member is defragmented only if it has enough to gain. Empty disables it. Without a store,
  # the CronJob RELEASE-defrag runs it, so the schedule cannot have a field for seconds.
  defragSchedule: "30 3 * * *"
  # A Secret that is mounted at /etc/quorate/backup, with s3-access-key-id and
  # s3-secret-access-key. Without it, the service account's AWS credentials are used.
  existingSecret: ""
  # The agent's variables, such as QUORATE_BACKUP_S3_ENDPOINT. They also apply to `restore`.
  env:
    QUORATE_BACKUP_KEEP_HOURLY: 24
    QUORATE_BACKUP_KEEP_DAILY: 7
    QUORATE_BACKUP_KEEP_WEEKLY: 5
    QUORATE_BACKUP_KEEP_MONTHLY: 12
    # These are the defaults, and "off" disables either. A drill starts quorate-server in the agent's
    # container, so it is off by default if agentResources limits memory or ephemeral storage.
    # To keep drills, allow a member's memory and three times the database, and set the schedule here.
    # If a LimitRange sets a lower limit, turn drills off.
    # QUORATE_BACKUP_DELTA_EVERY: 10s
    # QUORATE_BACKUP_DRILL_SCHEDULE: "@weekly"

# The initial data of a new release. These values have no effect once the cluster is founded.
restore:
  # It may be the same as backup.store. The store records each restore, so that the next one starts
  # from the newest cluster.
  store: ""
  # A backup's ID, for that backup alone. The default is the newest backup with its deltas.
  backup: ""
  # The cluster's ID, if the store has the backups of several.
  clusterId: ""
  # Waits for `kubectl quorate recover --from-file FILE`.
  waitForFile: false

monitoring:
  # Creates a ServiceMonitor and a PrometheusRule for the Prometheus operator.
  enabled: false
  # The labels by which your Prometheus selects them.
  labels: {}

# The server's container.
resources:
  requests: {cpu: 100m, memory: 256Mi}
# All other containers.
agentResources:
  requests: {cpu: 10m, memory: 64Mi}

# `required` never puts two members on one node, so it needs replicaCount nodes.
antiAffinity: preferred
# The members' affinity. A podAntiAffinity replaces antiAffinity, and a nodeAffinity applies to all pods.
affinity: {}
# A constraint without a labelSelector selects the members.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
# For all pods, but only the members get these:
# - a name that ends in inject or injection, unless its value is false or disabled, because an injected
#   sidecar would keep a Job from ending;
# - container.*, kubectl.kubernetes.io/default-*, *prometheus.io/* and *velero.io/*, because they name a
#   member's containers, ports or volumes.
# To stay out of Linkerd's mesh: {linkerd.io/inject: disabled}
podAnnotations: {}
# For all pods. To stay out of Istio's mesh: {sidecar.istio.io/inject: "false"}
podLabels: {}
# For the server and the agents. All pods but the hook's mount these volumes.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
podSecurityContext:
  # Set it to false on OpenShift, which assigns the IDs. The pods still meet the restricted Pod Security level.
  enabled: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
serviceAccountAnnotations: {}
# It cannot change later.
clusterDomain: cluster.local
