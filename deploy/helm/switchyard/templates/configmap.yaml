{{- $config := include "switchyard.config" . | fromYaml }}
{{- $_ := set $config.cluster "bootstrap" (dict "replica_sets" .Values.replicaSets "members" .Values.members) }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "switchyard.metadata" (list . "") | nindent 2 }}
data:
  switchyard.yaml: |
    {{- toYaml $config | nindent 4 }}
