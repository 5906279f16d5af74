# For the condition of a parent chart. This chart ignores it.
enabled: true

image:
  # Push the image to your registry, and name it here.
  repository: switchyard
  # Defaults to the chart's appVersion.
  tag: ""
  # sha256:..., which replaces the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Begins the names of all resources. Defaults to the release's name.
nameOverride: ""

# Fixed for the life of the volumes. A restore needs one that the backup's cluster did not have.
# Defaults to the name of the resources.
clusterId: ""
# Each replica set is a StatefulSet. Raise either number to grow; see docs/kubernetes.md before you lower one.
replicaSets: 1
members: 3
# Replica sets that have been drained, and get no pods, such as [s1].
removedSets: []

# Databases. A replica set in one is a Deployment without a data volume, and may have an even number of members.
# Nodes read the URL for each new connection, so a new password needs no restart.
postgres: []
# - secret: {name: SECRET, key: KEY}  # has the URL; or give it as url
#   replicaSets: [s2, s3]             # defaults to all that no other entry names
#   schemaPrefix: switchyard          # the schema of s2 is switchyard_s2
#   schemas: {s2: other}              # exceptions to that
#   mustExist: true                   # nodes never create tables
#   createTables: true                # a Job creates those of a new replica set

# Relays for the outboxes of applications' databases; see docs/guides/transactions.md. Each entry is a Deployment.
relays: {}
#   shop:                               # at most 16 lowercase letters, digits and hyphens
#     secret: {name: SECRET, key: KEY}  # has the database's URL; required
#     apiKey: {name: SECRET, key: KEY}  # has a key with the right "add"; required
#     namespace: default                # Switchyard's, not Kubernetes'
#     replicas: 2
#     extraArgs: []                     # such as [--keep-marks, 2160h]
#     metricsFrom: []                   # the peers that the NetworkPolicy lets scrape; defaults to all
#     resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 512Mi}}
#     podAnnotations: {}
#     podLabels: {}
#     extraEnv: []
#     extraVolumes: []                  # such as the authority that the URL names in sslrootcert
#     extraVolumeMounts: []

# Workers that post tasks to an application; see docs/guides/push.md. Each entry is a Deployment.
push: {}
#   mail:                               # at most 16 lowercase letters, digits and hyphens
#     urls: [http://shop/tasks]         # required
#     secret: {name: SECRET, key: KEY}  # has the secrets that sign requests; required
#     apiKey: {name: SECRET, key: KEY}  # has a key with the right "work"; required
#     token: {name: SECRET, key: KEY}   # has a bearer token for the application
#     queues: [mail]                    # defaults to the entry's name
#     concurrency: 10                   # of each replica
#     stopSeconds: 30                   # how long a pod that is told to stop waits for its requests
#     extraArgs: []                     # such as [--task-timeout, 50s, --url-health-path, /up]
#     # As for relays: namespace, replicas, metricsFrom, resources, podAnnotations, podLabels, extraEnv, extraVolumes, extraVolumeMounts

# A Secret with the keys cluster-secret and root-key. Without one, the chart generates it and keeps it across upgrades.
# Tools that only render the chart, such as Argo CD, need it.
existingSecret: ""

# Further settings, as in docs/configuration.md. The chart's own take precedence.
config: {}

persistence:
  # For new replica sets. See docs/kubernetes.md to enlarge the volumes of others.
  size: 20Gi
  storageClass: ""

# The node sizes its buffers and caches by the memory limit.
resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}

# "required" gives each member of a replica set its own machine. "preferred" is for trials on fewer machines.
antiAffinity: required
# A podAntiAffinity in it replaces the chart's. Jobs, relays and push workers get only its nodeAffinity.
affinity: {}
# The labelSelector defaults to the members of the pod's replica set.
topologySpreadConstraints: []
# These replace the chart's contexts of all pods and containers. On OpenShift, which chooses the user,
# set the first to {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}.
podSecurityContext: {}
securityContext: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

preStop:
  # Makes pods that are told to stop at once take turns. Turn it off for an image of e1517758, which lacks the flag.
  reserve: true
  # How long a pod that is told to stop stays while another member of its replica set is down.
  waitSeconds: 300
  # How long it then keeps serving, until the services have stopped sending it traffic.
  pauseSeconds: 5

service:
  type: ClusterIP
  annotations: {}

console:
  # Serves the web console at NAME-console:7486.
  enabled: false

restore:
  # Keeps a new cluster closed to clients until a backup has been restored.
  wait: false

# Lets only the nodes reach the ports between nodes. Without TLS, nothing else protects those.
networkPolicy:
  enabled: true

tls:
  # Encrypts the traffic of clients, and that between nodes with mutual TLS.
  enabled: false
  requireClientCertificates: false
  # Secrets with tls.crt, tls.key and ca.crt: one for the nodes, and one for backups, relays, push and Prometheus.
  # They default to NAME-tls and NAME-client-tls.
  nodeSecret: ""
  clientSecret: ""
  certManager:
    # Has cert-manager fill both Secrets.
    enabled: false
    # An issuer that signs URIs and provides ca.crt, such as {kind: ClusterIssuer, name: internal}.
    # By default, the chart creates an authority.
    issuerRef: {}
    extraDnsNames: []

serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
  # An API key with the right "operate", as {name: SECRET, key: KEY}. Defaults to the root key.
  apiKey: {}

backup:
  enabled: false
  schedule: "0 3 * * *"
  # s3://bucket/prefix. If empty, backups go to a volume.
  location: ""
  # A Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL, as far as needed.
  envSecret: ""
  # For web identity instead of keys.
  serviceAccountName: ""
  persistence:
    existingClaim: ""
    size: 50Gi
    storageClass: ""
  # The key that encrypts backups, as {name: SECRET, key: KEY}.
  encryptionKey: {}
  # An API key with the right "admin", in the same form. Defaults to the root key.
  apiKey: {}
  keepLast: 7
  # Further arguments, such as [--rate, 32MiB], [--keep-within, 720h] and [ID, --frozen].
  createArgs: []
  pruneArgs: []
  restoreArgs: []
  podAnnotations: {}
  podLabels: {}
  # For a private authority, mount its certificate and name the file in AWS_CA_BUNDLE.
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  # Of all Jobs.
  resources:
    requests: {cpu: 100m, memory: 384Mi}
    limits: {memory: 384Mi}
