# Scales the Deployment "thumbnails" with KEDA's metrics-api scaler; see docs/autoscaling.md.
# The Secret has an API key with the right "read" on the queue.
# If a private authority has signed the nodes' certificates, mount its certificate into the KEDA operator under /custom/ca.
# Since KEDA 2.18, the parameter "ca" has no effect with a bearer token alone.
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: switchyard-key
spec:
  secretTargetRef:
    - {parameter: token, name: switchyard-keda, key: api-key}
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
  # The last worker stops when none has been wanted for so many seconds.
  cooldownPeriod: 300
  triggers:
    - type: metrics-api
      metadata:
        url: "https://switchyard.queues.svc:7480/v1/namespaces/default/queues/thumbnails/explanation?drainTime=300s"
        valueLocation: explanation.workers.wanted
        # The number of workers in one pod.
        targetValue: "1"
        authMode: bearer
      authenticationRef:
        name: switchyard-key
