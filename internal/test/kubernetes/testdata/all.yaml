# Every option of the chart, with values that are easy to render wrongly.
image: {repository: team/switchyard, tag: "1.10", digest: "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef", pullSecrets: [{name: pull}]}
nameOverride: queue
clusterId: "1e3"
replicaSets: 2
members: 5
existingSecret: "123"
config:
  log: {format: json}
  connections: {memory_bytes: 1073741824}
persistence: {size: 1Ti, storageClass: fast}
antiAffinity: preferred
enabled: true
console: {enabled: true}
restore: {wait: true}
affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]}}}
topologySpreadConstraints: [{maxSkew: 1, topologyKey: rack, whenUnsatisfiable: DoNotSchedule}]
podSecurityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
securityContext: {runAsUser: 1000680000, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
nodeSelector: {disk: "true"}
tolerations: [{key: dedicated, operator: Exists}]
podAnnotations: {note: "a: b\n{{ c }}"}
podLabels: {team: "no"}
extraEnv: [{name: GOMEMLIMIT, value: 1GiB}]
extraVolumes: [{name: audit, emptyDir: {}}]
extraVolumeMounts: [{name: audit, mountPath: /audit}]
service: {type: LoadBalancer, annotations: {internal: "true"}}
tls:
  enabled: true
  requireClientCertificates: true
  certManager: {enabled: true, extraDnsNames: ["*.example.com"]}
serviceMonitor: {enabled: true, labels: {release: prometheus}, apiKey: {name: scrape, key: key}}
backup:
  enabled: true
  schedule: "*/30 * * * *"
  location: s3://bucket/prefix
  envSecret: aws
  serviceAccountName: backups
  encryptionKey: {name: backups, key: encryption}
  apiKey: {name: backups, key: api}
  createArgs: [--rate, 32MiB]
  pruneArgs: [--keep-within, 720h]
  restoreArgs: [--frozen]
  podAnnotations: {inject: "false"}
  podLabels: {team: "no"}
  extraEnv: [{name: AWS_CA_BUNDLE, value: /authority/ca.crt}]
  extraVolumes: [{name: authority, configMap: {name: authority}}]
  extraVolumeMounts: [{name: authority, mountPath: /authority}]
push:
  mail: {urls: [http://shop/tasks], secret: {name: push, key: secret}, apiKey: {name: push, key: key}}
  "123":
    urls: [https://a/tasks, https://b/tasks]
    queues: [high=3, low]
    secret: {name: "123", key: "no"}
    token: {name: "123", key: "1"}
    apiKey: {name: "123", key: "1e3"}
    concurrency: 10000
    stopSeconds: 0
relays:
  shop: {secret: {name: db, key: uri}, apiKey: {name: relay, key: key}}
  "123":
    secret: {name: "123", key: "no"}
    apiKey: {name: "123", key: "1e3"}
    namespace: "no"
    replicas: 0
    extraArgs: [--keep-marks, "0"]
    metricsFrom: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
    resources: {limits: {memory: 1Gi}}
    podAnnotations: {inject: "false"}
    podLabels: {team: "no", app.kubernetes.io/component: node}
    extraEnv: [{name: PGSSLROOTCERT, value: /authority/ca.crt}]
    extraVolumes: [{name: authority, configMap: {name: authority}}]
    extraVolumeMounts: [{name: authority, mountPath: /authority}]
