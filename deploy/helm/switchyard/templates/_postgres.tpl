{{/* The replica sets that have pods, separated by spaces. */}}
{{- define "switchyard.sets" -}}
{{- $sets := list -}}
{{- range until (int .Values.replicaSets) -}}
  {{- $sets = append $sets (printf "s%d" (add1 .)) -}}
{{- end -}}
{{- range .Values.removedSets -}}
  {{- $sets = without $sets . -}}
{{- end -}}
{{- join " " $sets | required "removedSets leaves no replica set" -}}
{{- end }}

{{/* Takes the root and a replica set. Returns its entry of postgres as JSON, which is empty for the embedded engine. */}}
{{- define "switchyard.database" -}}
{{- $root := first . -}}
{{- $set := last . -}}
{{- $named := list -}}
{{- $general := list -}}
{{- range $entry := $root.Values.postgres -}}
  {{- $own := dict "secret" (dict "name" (print (include "switchyard.name" $root) "-postgres") "key" (print "url-" $set)) "schemaPrefix" "switchyard" -}}
  {{- $entry = mergeOverwrite $own $entry -}}
  {{- if not $entry.replicaSets -}}
    {{- $general = append $general $entry -}}
  {{- else if has $set $entry.replicaSets -}}
    {{- $named = append $named $entry -}}
  {{- end -}}
{{- end -}}
{{- if or (gt (len $named) 1) (gt (len $general) 1) -}}
  {{- fail (printf "several entries of postgres apply to %s; name each set once in their replicaSets" $set) -}}
{{- end -}}
{{- concat $named $general | first | default dict | toJson -}}
{{- end }}
