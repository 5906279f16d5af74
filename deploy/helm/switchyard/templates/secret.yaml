{{- if not .Values.existingSecret }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "switchyard.name" .)).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "switchyard.metadata" (list . "") | nindent 2 }}
  annotations:
    # The volumes outlive the release too.
    helm.sh/resource-policy: keep
data:
  cluster-secret: {{ get $old "cluster-secret" | default (randAlphaNum 40 | b64enc) | quote }}
  root-key: {{ get $old "root-key" | default (include "switchyard.newKey" . | b64enc) | quote }}
{{- end }}
