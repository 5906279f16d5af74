apiVersion: v1
kind: Service
metadata:
  {{- include "switchyard.metadata" (list . "") | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "switchyard.nodeLabels" . | nindent 4 }}
  ports:
    - {name: client, port: 7480, targetPort: client}
---
# Operators have a service of their own, so that exposing the one for clients does not expose it.
apiVersion: v1
kind: Service
metadata:
  {{- include "switchyard.metadata" (list . "-admin") | nindent 2 }}
spec:
  # No node is ready during a restore, or without a majority.
  publishNotReadyAddresses: true
  selector:
    {{- include "switchyard.nodeLabels" . | nindent 4 }}
  ports:
    - {name: admin, port: 7485, targetPort: admin}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "switchyard.metadata" (list . "-nodes") | nindent 2 }}
    app.kubernetes.io/component: node
spec:
  clusterIP: None
  # Nodes have to find each other in order to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "switchyard.nodeLabels" . | nindent 4 }}
  ports:
    - {name: client, port: 7480, targetPort: client}
    - {name: cluster, port: 7481, targetPort: cluster}
    - {name: gossip, port: 7482, targetPort: gossip}
    - {name: gossip-udp, port: 7482, targetPort: gossip-udp, protocol: UDP}
{{- if (.Values.console).enabled }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "switchyard.metadata" (list . "-console") | nindent 2 }}
spec:
  sessionAffinity: ClientIP
  selector:
    {{- include "switchyard.nodeLabels" . | nindent 4 }}
  ports:
    - {name: console, port: 7486, targetPort: console}
{{- end }}
