# docs/helm.md shows how to use these values.

# quorate or etcd.
server: quorate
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
imagePullSecrets: []

# For `server: etcd`, 3.6 or later.
etcd:
  image:
    repository: gcr.io/etcd-development/etcd
    tag: v3.7.4
    pullPolicy: IfNotPresent

# Settings of etcd's config file, such as `quota-backend-bytes: 4294967296`. etcd ignores unknown ones.
config:
  auto-compaction-mode: periodic
  auto-compaction-retention: 1h

# Without existingSecret or issuerRef, a hook generates a CA and certificates for ten years.
tls:
  enabled: true
  # Whether clients need a certificate. Members always do.
  clientAuth: true
  # A Secret with the members' ca.crt, tls.crt and tls.key.
  existingSecret: ""
  # A cert-manager issuer that provides ca.crt, such as {kind: Issuer, name: etcd-ca}.
  issuerRef: {}
  # Any change reissues the generated certificates, from the same CA.
  renew: ""
  # More names and addresses for the members' certificate, such as a load balancer's.
  extraDnsNames: []
  extraIpAddresses: []

auth:
  # Creates the user root, and enables authentication.
  enabled: false
  # A Secret with root's password. By default, a hook generates RELEASE-root.
  existingSecret: ""
  # The password's key in existingSecret.
  existingSecretPasswordKey: password

# The clients' Service.
service:
  type: ClusterIP
  annotations: {}

# Restricts incoming connections. The metrics ports stay open.
networkPolicy:
  enabled: false
  # If false, a client must be a pod of this namespace with the label RELEASE-client: "true".
  allowExternal: true
  # More ingress rules.
  extraIngress: []

# Kubernetes does not let these change. To enlarge a volume later, edit its claim.
persistence:
  size: 8Gi
  storageClass: ""
  annotations: {}

backup:
  # Enables backups: s3://backups/etcd, or a directory in one of the extraVolumeMounts.
  store: ""
  schedule: "0 * * * *"
  # In UTC. It needs no store. Empty disables it.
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
    # These are the defaults, and "off" disables either. A drill starts a server in the agent's
    # container, so it is off by default if agentResources limits memory or ephemeral storage.
    # QUORATE_BACKUP_DELTA_EVERY: 10s
    # QUORATE_BACKUP_DRILL_SCHEDULE: "@weekly"

# The initial data of a new release. These values have no effect once the cluster is founded.
restore:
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
# For all pods. docs/helm-reference.md lists the annotations that only the members get.
podAnnotations: {}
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
clusterDomain: cluster.local
