{{- $name := include "switchyard.name" . }}
{{- range $database, $relay := .Values.relays }}
{{- $own := dict "app.kubernetes.io/component" "relay" "switchyard/relay" $database }}
{{- $labels := merge (include "switchyard.labels" $ | fromYaml) $own }}
{{- $selector := dict "matchLabels" $labels | toJson }}
{{- $metadata := include "switchyard.metadata" (list $ (print "-relay-" $database)) | nindent 2 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- $metadata }}
spec:
  replicas: {{ dig "replicas" 2 $relay }}
  minReadySeconds: 5
  selector: {{ $selector }}
  template:
    metadata:
      labels: {{ merge (dict) $labels ($relay.podLabels | default dict) | toJson }}
      annotations: {{ $relay.podAnnotations | default dict | toJson }}
    spec:
      {{- include "switchyard.pod" $ | nindent 6 }}
      terminationGracePeriodSeconds: 40
      affinity:
        {{- with ($.Values.affinity).nodeAffinity }}
        nodeAffinity: {{ toJson . }}
        {{- end }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {{ $selector }}}}
      containers:
        - name: relay
          {{- include "switchyard.container" $ | nindent 10 }}
          args: {{ concat (list "outbox" "relay" "--metrics-listen" ":7489") ($relay.extraArgs | default list) | toJson }}
          env:
            - {name: SWITCHYARD_OUTBOX_URL_FILE, value: /outbox/url}
            - {name: SWITCHYARD_ADDRESS, value: "{{ $name }}.{{ $.Release.Namespace }}.svc:7480"}
            - {name: SWITCHYARD_NAMESPACE, value: {{ $relay.namespace | default "" | toJson }}}
            - {name: SWITCHYARD_API_KEY, valueFrom: {secretKeyRef: {{ toJson $relay.apiKey }}}}
            {{- include "switchyard.tlsEnv" $ | nindent 12 }}
            {{- range $relay.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 7489}
          # /healthz fails while the database or the server is down, which would block rollouts and evictions.
          livenessProbe: {httpGet: {path: /livez, port: metrics}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /livez, port: metrics}, periodSeconds: 5, timeoutSeconds: 5}
          resources: {{ dig "resources" (dict "requests" (dict "cpu" "100m" "memory" "128Mi") "limits" (dict "memory" "512Mi")) $relay | toJson }}
          volumeMounts:
            - {name: outbox, mountPath: /outbox, readOnly: true}
            {{- if $.Values.tls.enabled }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- range $relay.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: outbox, secret: {secretName: {{ quote $relay.secret.name }}, defaultMode: 288, items: [{key: {{ quote $relay.secret.key }}, path: url}]}}
        {{- if $.Values.tls.enabled }}
        - {name: tls, secret: {secretName: {{ include "switchyard.clientSecret" $ | quote }}, defaultMode: 288}}
        {{- end }}
        {{- range $relay.extraVolumes }}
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
      {{- with $relay.metricsFrom }}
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
      # The alerts expect a job for each database, with outbox-relay in its name.
      relabelings:
        - {action: replace, targetLabel: job, replacement: "outbox-relay/{{ $.Release.Namespace }}/{{ $name }}/{{ $database }}"}
{{- end }}
{{- end }}
