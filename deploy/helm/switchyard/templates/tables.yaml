{{- /*
Only a new replica set gets tables, so that an upgrade does not hide the loss of a store.
This is no hook: one would run before the Secrets exist, or only after --wait has seen ready nodes.
*/}}
{{- range $set := include "switchyard.sets" . | splitList " " }}
{{- $database := include "switchyard.database" (list $ $set) | fromJson }}
{{- if and $database.mustExist $database.createTables }}
{{- $name := print (include "switchyard.name" $) "-" $set }}
{{- $new := not (lookup "apps/v1" "Deployment" $.Release.Namespace $name) }}
{{- range (lookup "batch/v1" "Job" $.Release.Namespace "").items }}
{{- $new = or $new (and (hasPrefix (print $name "-tables-") .metadata.name) (not (.status).succeeded)) }}
{{- end }}
{{- if $new }}
---
{{ include "switchyard.job" (list $ (print $set "-tables") (include "switchyard.tablesPod" (list $ $set))) }}
{{- end }}
{{- end }}
{{- end }}
