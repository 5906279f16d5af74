{{- $urls := dict }}
{{- range $set := include "switchyard.sets" . | splitList " " }}
{{- $database := include "switchyard.database" (list $ $set) | fromJson }}
{{- if $database.url }}
{{- $_ := set $urls $database.secret.key (b64enc $database.url) }}
{{- end }}
{{- end }}
{{- with $urls }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "switchyard.metadata" (list $ "-postgres") | nindent 2 }}
data: {{ toJson . }}
{{- end }}
