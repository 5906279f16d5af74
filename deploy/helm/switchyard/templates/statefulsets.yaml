{{- $name := include "switchyard.name" . }}
{{- $domain := include "switchyard.domain" . }}
{{- if or (gt (len $name) 40) (gt (len (printf "%s-s1000-0.%s:7481" $name $domain)) 100) }}
{{- fail "the pods' names would be too long; set a shorter nameOverride" }}
{{- end }}
{{- range $set := include "switchyard.sets" . | splitList " " }}
{{- $database := include "switchyard.database" (list $ $set) | fromJson }}
{{- if and (not $database) (eq (mod $.Values.members 2) 0) }}
{{- fail "members must be odd, unless all replica sets are in PostgreSQL" }}
{{- end }}
{{- if lookup "apps/v1" (ternary "Deployment" "StatefulSet" (empty $database)) $.Release.Namespace (print $name "-" $set) }}
{{- fail (printf "replica set %s would change its engine and start without its tasks; see docs/kubernetes.md#postgresql" $set) }}
{{- end }}
{{- $members := set (include "switchyard.nodeLabels" $ | fromYaml) "switchyard/replica-set" $set }}
{{- $selector := dict "matchLabels" $members | toJson }}
{{- with $ }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "switchyard.metadata" (list . (print "-" $set)) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector: {{ $selector }}
---
apiVersion: apps/v1
kind: {{ if $database }}Deployment{{ else }}StatefulSet{{ end }}
metadata:
  {{- include "switchyard.metadata" (list . (print "-" $set)) | nindent 2 }}
spec:
  {{- if $database }}
  replicas: {{ .Values.members }}
  # A new replica set waits for exactly its members, and one more pod might not find a machine.
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  {{- else }}
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.members }}
  # The nodes of a new or stopped cluster only become ready together. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  {{- end }}
  minReadySeconds: 5
  selector: {{ $selector }}
  template:
    metadata:
      labels: {{ merge (dict) $members .Values.podLabels | toJson }}
      # Only a starting node needs cluster.bootstrap, so growing restarts nobody.
      annotations: {{ merge (dict "checksum/config" (include "switchyard.config" . | sha256sum)) .Values.podAnnotations | toJson }}
    spec:
      {{- include "switchyard.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ add .Values.preStop.waitSeconds .Values.preStop.pauseSeconds 40 }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range . }}
        - {{ set (deepCopy .) "labelSelector" (.labelSelector | default (fromJson $selector)) | toJson }}
        {{- end }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if not (hasKey (.Values.affinity | default dict) "podAntiAffinity") }}
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {{ $selector }}}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
            - {weight: 100, podAffinityTerm: {topologyKey: {{ . }}, labelSelector: {{ $selector }}}}
            {{- end }}
        {{- end }}
      containers:
        - name: switchyard
          {{- include "switchyard.container" . | nindent 10 }}
          args: [server, --config, /config/switchyard.yaml]
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: SWITCHYARD_NODE_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: SWITCHYARD_CLUSTER_REPLICA_SET, value: {{ $set }}}
            {{- if $database }}
            {{- /* Such a pod has no name in the DNS but the one made of its address, which the certificate covers. */}}
            {{- $host := ternary (print "{ip}." $domain) "{ip}" .Values.tls.enabled }}
            {{- include "switchyard.databaseEnv" (list . $set) | nindent 12 }}
            - {name: SWITCHYARD_ADVERTISE, value: "{{ $host }}:7480"}
            - {name: SWITCHYARD_CLUSTER_ADVERTISE, value: "{{ $host }}:7481"}
            {{- else }}
            - {name: SWITCHYARD_ADVERTISE, value: "$(SWITCHYARD_NODE_NAME).{{ $domain }}:7480"}
            - {name: SWITCHYARD_CLUSTER_ADVERTISE, value: "$(SWITCHYARD_NODE_NAME).{{ $domain }}:7481"}
            {{- end }}
            - {name: SWITCHYARD_CLUSTER_GOSSIP_ADVERTISE, value: "[$(POD_IP)]:7482"}
            - {name: SWITCHYARD_CLUSTER_SECRET, valueFrom: {secretKeyRef: {name: {{ include "switchyard.secret" . | quote }}, key: cluster-secret}}}
            - {name: SWITCHYARD_HEALTH_LISTEN, value: ":7483"}
            # The rest is for commands that run in the pod.
            - {name: SWITCHYARD_ADDRESS, value: "localhost:7480"}
            - {name: SWITCHYARD_API_KEY, valueFrom: {secretKeyRef: {{ include "switchyard.rootKeyRef" . }}}}
            {{- include "switchyard.tlsEnv" . | nindent 12 }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: client, containerPort: 7480}
            - {name: cluster, containerPort: 7481}
            - {name: gossip, containerPort: 7482}
            - {name: gossip-udp, containerPort: 7482, protocol: UDP}
            - {name: health, containerPort: 7483}
            - {name: admin, containerPort: 7485}
            {{- if (.Values.console).enabled }}
            - {name: console, containerPort: 7486}
            {{- end }}
          # A node that hangs does not get the long grace period, which its preStop hook would use up.
          startupProbe: {httpGet: {path: /healthz, port: health}, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 150, terminationGracePeriodSeconds: 30}
          livenessProbe: {httpGet: {path: /healthz, port: health}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6, terminationGracePeriodSeconds: 30}
          readinessProbe: {httpGet: {path: /readyz, port: health}, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 2}
          lifecycle:
            # An update ignores the disruption budget, so it could stop this pod while another is being drained.
            preStop:
              exec:
                command: [/switchyard, health, --can-stop, {{ if dig "reserve" true .Values.preStop }}--reserve, {{ end }}--wait, {{ int .Values.preStop.waitSeconds }}s, --then-pause, {{ int .Values.preStop.pauseSeconds }}s]
          resources: {{ toJson .Values.resources }}
      {{- include "switchyard.nodeFiles" (list . $database) | nindent 6 }}
  {{- if not $database }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ include "switchyard.claimSize" (list . $set) | quote }}}}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
  {{- end }}
{{- end }}
{{- end }}
