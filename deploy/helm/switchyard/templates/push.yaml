{{- $name := include "switchyard.name" . }}
{{- range $entry, $push := .Values.push }}
{{- $own := dict "app.kubernetes.io/component" "push" "switchyard/push" $entry }}
{{- $labels := merge (include "switchyard.labels" $ | fromYaml) $own }}
{{- $selector := dict "matchLabels" $labels | toJson }}
{{- $metadata := include "switchyard.metadata" (list $ (print "-push-" $entry)) | nindent 2 }}
{{- $stopSeconds := dig "stopSeconds" 30 $push | int }}
{{- $files := pick $push "secret" "token" }}
{{- $args := list "work" (dig "queues" (list $entry) $push | join ",") "--metrics-listen=:7489" "--secret-file=/secret/value" }}
{{- $args = append $args (printf "--concurrency=%d" (dig "concurrency" 10 $push | int)) }}
{{- $args = append $args (printf "--stop-timeout=%ds" $stopSeconds) }}
{{- range $push.urls }}
{{- $args = append $args (print "--url=" .) }}
{{- end }}
{{- if $push.token }}
{{- $args = append $args "--url-token-file=/token/value" }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- $metadata }}
spec:
  replicas: {{ dig "replicas" 2 $push }}
  minReadySeconds: 5
  selector: {{ $selector }}
  template:
    metadata:
      labels: {{ merge (dict) $labels ($push.podLabels | default dict) | toJson }}
      annotations: {{ $push.podAnnotations | default dict | toJson }}
    spec:
      {{- include "switchyard.pod" $ | nindent 6 }}
      terminationGracePeriodSeconds: {{ add $stopSeconds 20 }}
      affinity:
        {{- with ($.Values.affinity).nodeAffinity }}
        nodeAffinity: {{ toJson . }}
        {{- end }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {{ $selector }}}}
      containers:
        - name: push
          {{- include "switchyard.container" $ | nindent 10 }}
          args: {{ concat $args ($push.extraArgs | default list) | toJson }}
          env:
            - {name: SWITCHYARD_ADDRESS, value: "{{ $name }}.{{ $.Release.Namespace }}.svc:7480"}
            - {name: SWITCHYARD_NAMESPACE, value: {{ $push.namespace | default "default" | toJson }}}
            - {name: SWITCHYARD_API_KEY, valueFrom: {secretKeyRef: {{ toJson $push.apiKey }}}}
            {{- include "switchyard.tlsEnv" $ | nindent 12 }}
            {{- range $push.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 7489}
          # /readyz fails while the application is down, which would block rollouts and evictions.
          livenessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 5, timeoutSeconds: 5}
          resources: {{ dig "resources" (dict "requests" (dict "cpu" "100m" "memory" "128Mi") "limits" (dict "memory" "512Mi")) $push | toJson }}
          volumeMounts:
            {{- range $file, $_ := $files }}
            - {name: {{ $file }}, mountPath: /{{ $file }}, readOnly: true}
            {{- end }}
            {{- if $.Values.tls.enabled }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- range $push.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- range $file, $from := $files }}
        - {name: {{ $file }}, secret: {secretName: {{ quote $from.name }}, defaultMode: 288, items: [{key: {{ quote $from.key }}, path: value}]}}
        {{- end }}
        {{- if $.Values.tls.enabled }}
        - {name: tls, secret: {secretName: {{ include "switchyard.clientSecret" $ | quote }}, defaultMode: 288}}
        {{- end }}
        {{- range $push.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- $metadata }}
spec:
  maxUnavailable: 1
  selector: {{ $selector }}
{{- if $.Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- $metadata }}
spec:
  podSelector: {{ $selector }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7489, protocol: TCP}]
      {{- with $push.metricsFrom }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
{{- if $.Values.serviceMonitor.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  {{- $metadata }}
    {{- toYaml $own | nindent 4 }}
spec:
  clusterIP: None
  selector: {{ toJson $labels }}
  ports:
    - {name: metrics, port: 7489, targetPort: metrics}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- $metadata }}
    {{- with $.Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector: {{ $selector }}
  endpoints:
    - port: metrics
      interval: {{ $.Values.serviceMonitor.interval }}
      # The alerts expect a job for each entry, with push-worker in its name.
      relabelings:
        - {action: replace, targetLabel: job, replacement: "push-worker/{{ $.Release.Namespace }}/{{ $name }}/{{ $entry }}"}
{{- end }}
{{- end }}
