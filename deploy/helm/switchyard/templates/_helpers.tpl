{{- define "switchyard.name" -}}
{{- .Values.nameOverride | default .Release.Name -}}
{{- end }}

{{- define "switchyard.secret" -}}
{{- .Values.existingSecret | default (include "switchyard.name" .) -}}
{{- end }}

{{- define "switchyard.nodeSecret" -}}
{{- .Values.tls.nodeSecret | default (printf "%s-tls" (include "switchyard.name" .)) -}}
{{- end }}

{{- define "switchyard.clientSecret" -}}
{{- .Values.tls.clientSecret | default (printf "%s-client-tls" (include "switchyard.name" .)) -}}
{{- end }}

{{/* The domain of the headless service, in which each pod has its name. */}}
{{- define "switchyard.domain" -}}
{{- include "switchyard.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "switchyard.rootKeyRef" -}}
{{- dict "name" (include "switchyard.secret" .) "key" "root-key" | toJson -}}
{{- end }}

{{- define "switchyard.labels" -}}
app.kubernetes.io/name: switchyard
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "switchyard.nodeLabels" -}}
{{ include "switchyard.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{/* Takes the root and a suffix for the name. Further labels may follow it. */}}
{{- define "switchyard.metadata" -}}
{{- $ := first . -}}
name: {{ print (include "switchyard.name" $) (last .) | quote }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "switchyard.labels" $ | nindent 2 }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
  helm.sh/chart: {{ printf "%s-%s" $.Chart.Name $.Chart.Version | replace "+" "_" }}
{{- end }}

{{/* What all pods have in common. */}}
{{- define "switchyard.pod" -}}
# The variables of a service named switchyard would look like settings.
enableServiceLinks: false
automountServiceAccountToken: false
securityContext:
  {{- with .Values.podSecurityContext }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
  {{- end }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
priorityClassName: {{ quote .Values.priorityClassName }}
{{- end }}

{{/* What all containers have in common. */}}
{{- define "switchyard.container" -}}
{{- $version := ternary (print ":" (.Values.image.tag | default .Chart.AppVersion)) (print "@" .Values.image.digest) (empty .Values.image.digest) -}}
image: {{ print .Values.image.repository $version | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  {{- with .Values.securityContext }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  {{- end }}
{{- end }}

{{/* The variables with which a command uses the certificates in /tls. */}}
{{- define "switchyard.tlsEnv" -}}
{{- if .Values.tls.enabled }}
- {name: SWITCHYARD_CA, value: /tls/ca.crt}
{{- if .Values.tls.requireClientCertificates }}
- {name: SWITCHYARD_CLIENT_CERT, value: /tls/tls.crt}
- {name: SWITCHYARD_CLIENT_KEY, value: /tls/tls.key}
{{- end }}
{{- end }}
{{- end }}

{{/* The configuration of all nodes, without cluster.bootstrap. */}}
{{- define "switchyard.config" -}}
{{- $cluster := dict "id" (.Values.clusterId | default (include "switchyard.name" .)) "listen" ":7481" "gossip" ":7482" -}}
{{- $_ := set $cluster "seeds" (list (printf "%s:7482" (include "switchyard.domain" .))) -}}
{{- $own := dict "listen" ":7480" "data_dir" "/data" "cluster" $cluster "admin" (dict "listen" ":7485") -}}
{{- $_ = set $own "access" (dict "root_key_file" "/secrets/root-key") -}}
{{- if (.Values.console).enabled -}}
  {{- $_ = set $own "console" (dict "listen" ":7486") -}}
{{- end -}}
{{- if (.Values.restore).wait -}}
  {{- $_ = set $own "restore" (dict "wait" true) -}}
{{- end -}}
{{- if .Values.tls.enabled -}}
  {{- $files := dict "cert" "/tls/tls.crt" "key" "/tls/tls.key" "ca" "/tls/ca.crt" -}}
  {{- $_ = set $cluster "tls" $files -}}
  {{- $_ = set $own "tls" (ternary $files (omit $files "ca") .Values.tls.requireClientCertificates) -}}
{{- else if or .Values.tls.requireClientCertificates .Values.tls.certManager.enabled -}}
  {{- fail "tls.requireClientCertificates and tls.certManager need tls.enabled" -}}
{{- else -}}
  {{- $_ = set $cluster "allow_insecure" true -}}
{{- end -}}
{{- mergeOverwrite (deepCopy .Values.config) $own | toYaml -}}
{{- end }}

{{/* The end of a pod with a node's files: the mounts of its last container, and its volumes. Takes the root and an entry of postgres. */}}
{{- define "switchyard.nodeFiles" }}
{{- $ := first . }}
{{- $database := last . }}
    volumeMounts:
      {{- if $database }}
      - {name: switchyard-postgres, mountPath: /switchyard-postgres, readOnly: true}
      {{- else }}
      - {name: data, mountPath: /data}
      {{- end }}
      - {name: config, mountPath: /config, readOnly: true}
      - {name: secrets, mountPath: /secrets, readOnly: true}
      {{- if $.Values.tls.enabled }}
      - {name: tls, mountPath: /tls, readOnly: true}
      {{- end }}
      {{- range $.Values.extraVolumeMounts }}
      - {{ toJson . }}
      {{- end }}
volumes:
  {{- with $database.secret }}
  - {name: switchyard-postgres, secret: {secretName: {{ quote .name }}, defaultMode: 288, items: [{key: {{ quote .key }}, path: url}]}}
  {{- end }}
  - {name: config, configMap: {name: {{ include "switchyard.name" $ | quote }}}}
  - {name: secrets, secret: {secretName: {{ include "switchyard.secret" $ | quote }}, defaultMode: 288}}
  {{- if $.Values.tls.enabled }}
  - {name: tls, secret: {secretName: {{ include "switchyard.nodeSecret" $ | quote }}, defaultMode: 288}}
  {{- end }}
  {{- range $.Values.extraVolumes }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* Takes the root and a replica set. Kubernetes forbids changing the size in a StatefulSet that exists. */}}
{{- define "switchyard.claimSize" -}}
{{- $ := first . -}}
{{- range ((lookup "apps/v1" "StatefulSet" $.Release.Namespace (print (include "switchyard.name" $) "-" (last .))).spec).volumeClaimTemplates -}}
  {{- .spec.resources.requests.storage -}}
{{- else -}}
  {{- $.Values.persistence.size -}}
{{- end -}}
{{- end }}

{{/* Takes the root, a purpose and a pod. The pod of a Job cannot change, so it is part of the name. */}}
{{- define "switchyard.job" -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "switchyard.metadata" (list (first .) (printf "-%s-%.8s" (index . 1) (last . | sha256sum))) | nindent 2 }}
spec:
  # With pauses of up to 6 minutes, this lasts about 9 hours.
  backoffLimit: 100
  template:
    {{- last . | nindent 4 }}
{{- end }}
