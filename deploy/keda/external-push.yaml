# A worker that starts within seconds of the first task, and finishes its tasks before it stops; see docs/autoscaling.md.
# KEDA uses the worker's own API key, which needs the rights "work" and "read" on the queue.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: thumbnails
spec:
  selector:
    matchLabels: {app: thumbnails}
  template:
    metadata:
      labels: {app: thumbnails}
    spec:
      # Kubernetes chooses which pods to stop. Give them more time than the longest task takes.
      terminationGracePeriodSeconds: 600
      containers:
        - name: worker
          image: your-thumbnail-worker
          env:
            - {name: SWITCHYARD_ADDRESS, value: "switchyard.queues.svc:7480"}
            - name: SWITCHYARD_API_KEY
              valueFrom:
                secretKeyRef: {name: thumbnails, key: api-key}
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
  cooldownPeriod: 300
  triggers:
    - type: external-push
      metadata:
        scalerAddress: switchyard.queues.svc:7480
        queue: thumbnails
        apiKeyFromEnv: SWITCHYARD_API_KEY
