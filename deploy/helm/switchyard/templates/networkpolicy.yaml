{{- if .Values.networkPolicy.enabled }}
{{- $nodes := dict "matchLabels" (include "switchyard.nodeLabels" . | fromYaml) | toJson }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "switchyard.metadata" (list . "") | nindent 2 }}
spec:
  podSelector: {{ $nodes }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7480, protocol: TCP}, {port: 7483, protocol: TCP}, {port: 7485, protocol: TCP}]
    {{- if (.Values.console).enabled }}
    - ports: [{port: 7486, protocol: TCP}]
    {{- end }}
    - from: [{podSelector: {{ $nodes }}}]
{{- end }}
