# Every option of the chart, with values that are easy to render wrongly.
image: {repository: team/switchyard, tag: "1.10", pullSecrets: [{name: pull}]}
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
  restoreArgs: [--paused]
