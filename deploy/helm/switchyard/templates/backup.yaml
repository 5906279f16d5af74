{{- if .Values.backup.enabled }}
{{- $backup := .Values.backup }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "switchyard.metadata" (list . "-backup") | nindent 2 }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that hangs must not keep the next day's from starting.
      activeDeadlineSeconds: 82800
      template:
        {{- include "switchyard.backupPod" . | nindent 8 }}
          # Old backups go only after a new one has succeeded.
          initContainers:
            - name: create
              {{- include "switchyard.backupContainer" (list . (concat (list "backup" "create") $backup.createArgs)) | nindent 14 }}
          containers:
            - name: prune
              {{- $prune := list "backup" "prune" "--keep-last" (int $backup.keepLast | toString) }}
              {{- include "switchyard.backupContainer" (list . (concat $prune $backup.pruneArgs)) | nindent 14 }}
---
# This never runs by itself. It is a template for: kubectl create job --from
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "switchyard.metadata" (list . "-restore") | nindent 2 }}
spec:
  schedule: "@yearly"
  suspend: true
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        {{- include "switchyard.backupPod" . | nindent 8 }}
          containers:
            - name: restore
              {{- include "switchyard.backupContainer" (list . (concat (list "restore" "$(SWITCHYARD_BACKUP_LOCATION)") $backup.restoreArgs)) | nindent 14 }}
{{- if not (or $backup.location $backup.persistence.existingClaim) }}
{{- if not ((lookup "v1" "PersistentVolumeClaim" .Release.Namespace (print (include "switchyard.name" .) "-backups")).spec).volumeName }}
---
# Most storage classes bind a claim only when a pod uses it, and helm --wait waits for that.
{{ include "switchyard.job" (list . "bind" (include "switchyard.bindPod" .)) }}
{{- end }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "switchyard.metadata" (list . "-backups") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: {{ quote $backup.persistence.size }}}}
  {{- with $backup.persistence.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}
