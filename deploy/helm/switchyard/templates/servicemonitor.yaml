{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "switchyard.metadata" (list . "") | nindent 2 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "switchyard.nodeLabels" . | nindent 6 }}
  endpoints:
    - port: client
      interval: {{ .Values.serviceMonitor.interval }}
      # The label "namespace" is that of a queue.
      honorLabels: true
      authorization:
        credentials: {{ .Values.serviceMonitor.apiKey | default (include "switchyard.rootKeyRef" . | fromJson) | toJson }}
      {{- if .Values.tls.enabled }}
      {{- $secret := include "switchyard.clientSecret" . | quote }}
      scheme: https
      tlsConfig:
        serverName: {{ include "switchyard.name" . }}.{{ .Release.Namespace }}.svc
        ca: {secret: {name: {{ $secret }}, key: ca.crt}}
        {{- if .Values.tls.requireClientCertificates }}
        cert: {secret: {name: {{ $secret }}, key: tls.crt}}
        keySecret: {name: {{ $secret }}, key: tls.key}
        {{- end }}
      {{- end }}
{{- end }}
