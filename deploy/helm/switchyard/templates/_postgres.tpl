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
  {{- $own := dict "secret" (dict "name" (print (include "switchyard.name" $root) "-postgres") "key" (print "url-" $set)) "schemaPrefix" "switchyard" "mustExist" true "createTables" true -}}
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

{{/* Takes the root and a replica set. These are variables, because an older image ignores those that it does not know. */}}
{{- define "switchyard.databaseEnv" -}}
{{- $ := first . -}}
{{- $database := include "switchyard.database" . | fromJson -}}
{{- $env := dict "URL_FILE" "/switchyard-postgres/url" "WAIT" true "MUST_EXIST" $database.mustExist -}}
{{- $_ := set $env "SCHEMA" (get ($database.schemas | default dict) (last .) | default (print $database.schemaPrefix "_" (last .))) -}}
{{- range $.Values.extraEnv -}}
  {{- if eq .name "SWITCHYARD_POSTGRES_URL" -}}
    {{- $_ = unset $env "URL_FILE" -}}
  {{- end -}}
{{- end -}}
{{- /* A node refuses a URL beside a file. */ -}}
{{- if or (not $env.URL_FILE) (($.Values.config).postgres).url }}
{{- $_ = unset $env "URL_FILE" }}
- {name: SWITCHYARD_POSTGRES_URL, valueFrom: {secretKeyRef: {{ toJson $database.secret }}}}
{{- end }}
{{- range $name, $value := $env }}
- {name: SWITCHYARD_POSTGRES_{{ $name }}, value: {{ quote $value }}}
{{- end }}
{{- end }}

{{/* Takes the root and a replica set. The pod reaches the database as a node does. */}}
{{- define "switchyard.tablesPod" -}}
{{- $ := first . -}}
metadata:
  labels: {{ merge (dict "app.kubernetes.io/component" "tables") (include "switchyard.labels" $ | fromYaml) $.Values.podLabels | toJson }}
  annotations: {{ toJson $.Values.podAnnotations }}
spec:
  {{- include "switchyard.pod" $ | nindent 2 }}
  affinity: {{ pick ($.Values.affinity | default dict) "nodeAffinity" | toJson }}
  restartPolicy: OnFailure
  containers:
    - name: tables
      {{- include "switchyard.container" $ | nindent 6 }}
      args: [postgres, migrate, --config, /config/switchyard.yaml]
      env:
        {{- include "switchyard.databaseEnv" . | nindent 8 }}
        {{- range $.Values.extraEnv }}
        - {{ toJson . }}
        {{- end }}
      resources: {{ toJson $.Values.backup.resources }}
  {{- include "switchyard.nodeFiles" (list $ (include "switchyard.database" . | fromJson)) | nindent 2 }}
{{- end }}
