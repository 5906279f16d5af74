# Scales the Deployment "thumbnails" with Switchyard as KEDA's external scaler; see docs/autoscaling.md.
# Use KEDA 2.20 or later. Earlier ones keep the first certificate for all triggers with this address until they restart.
# KEDA shows a client certificate, which a rule on the nodes gives the right "read":
#
#   access:
#     rules:
#       - {certificate: keda, can: [read], namespace: default}
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: switchyard-certificate
spec:
  secretTargetRef:
    - {parameter: caCert, name: switchyard-keda-tls, key: ca.crt}
    - {parameter: tlsClientCert, name: switchyard-keda-tls, key: tls.crt}
    - {parameter: tlsClientKey, name: switchyard-keda-tls, key: tls.key}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: thumbnails
spec:
  scaleTargetRef:
    name: thumbnails
  minReplicaCount: 0
  maxReplicaCount: 50
  pollingInterval: 10
  cooldownPeriod: 300
  triggers:
    - type: external
      metadata:
        scalerAddress: switchyard.queues.svc:7480
        namespace: default
        queue: thumbnails
        drainTime: 5m
      authenticationRef:
        name: switchyard-certificate
