{{/* Takes the root and the arguments. */}}
{{- define "switchyard.backupContainer" -}}
{{- $ := first . -}}
{{- $name := include "switchyard.name" $ -}}
{{- $backup := $.Values.backup -}}
{{ include "switchyard.container" $ }}
args: {{ last . | toJson }}
env:
  - {name: SWITCHYARD_ADDRESS, value: "{{ $name }}.{{ $.Release.Namespace }}.svc:7480"}
  - {name: SWITCHYARD_ADMIN_ADDRESS, value: "{{ $name }}-admin.{{ $.Release.Namespace }}.svc:7485"}
  - {name: SWITCHYARD_API_KEY, valueFrom: {secretKeyRef: {{ $backup.apiKey | default (include "switchyard.rootKeyRef" $ | fromJson) | toJson }}}}
  - {name: SWITCHYARD_BACKUP_LOCATION, value: {{ $backup.location | default "/backups/switchyard" | toJson }}}
  {{- if $backup.encryptionKey }}
  - {name: SWITCHYARD_BACKUP_KEY_FILE, value: /encryption/key}
  {{- end }}
  {{- include "switchyard.tlsEnv" $ | nindent 2 }}
  {{- range $backup.extraEnv }}
  - {{ toJson . }}
  {{- end }}
{{- with $backup.envSecret }}
envFrom: [{secretRef: {name: {{ quote . }}}}]
{{- end }}
resources: {{ toJson $backup.resources }}
volumeMounts:
  {{- range $backup.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
  {{- if not $backup.location }}
  - {name: backups, mountPath: /backups}
  {{- end }}
  {{- if $backup.encryptionKey }}
  - {name: encryption, mountPath: /encryption, readOnly: true}
  {{- end }}
  {{- if $.Values.tls.enabled }}
  - {name: tls, mountPath: /tls, readOnly: true}
  {{- end }}
{{- end }}

{{/* A pod for backups, up to its containers. */}}
{{- define "switchyard.backupPod" -}}
{{- $backup := .Values.backup -}}
metadata:
  labels: {{ merge (dict "app.kubernetes.io/component" "backup") (include "switchyard.labels" . | fromYaml) ($backup.podLabels | default dict) | toJson }}
  annotations: {{ $backup.podAnnotations | default dict | toJson }}
spec:
  {{- include "switchyard.pod" . | nindent 2 }}
  affinity: {{ pick (.Values.affinity | default dict) "nodeAffinity" | toJson }}
  restartPolicy: Never
  serviceAccountName: {{ quote $backup.serviceAccountName }}
  volumes:
    {{- range $backup.extraVolumes }}
    - {{ toJson . }}
    {{- end }}
    {{- if not $backup.location }}
    - {name: backups, persistentVolumeClaim: {claimName: {{ $backup.persistence.existingClaim | default (print (include "switchyard.name" .) "-backups") | quote }}}}
    {{- end }}
    {{- with $backup.encryptionKey }}
    - {name: encryption, secret: {secretName: {{ quote .name }}, defaultMode: 288, items: [{key: {{ quote .key }}, path: key}]}}
    {{- end }}
    {{- if .Values.tls.enabled }}
    - {name: tls, secret: {secretName: {{ include "switchyard.clientSecret" . | quote }}, defaultMode: 288}}
    {{- end }}
{{- end }}

{{/* A pod that only mounts the volume for backups. */}}
{{- define "switchyard.bindPod" -}}
{{ include "switchyard.backupPod" . }}
  containers:
    - name: bind
      {{- include "switchyard.backupContainer" (list . (list "version")) | nindent 6 }}
{{- end }}
