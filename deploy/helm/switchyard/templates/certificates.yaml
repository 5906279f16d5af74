{{- if .Values.tls.certManager.enabled }}
{{- $name := include "switchyard.name" . }}
{{- $issuer := .Values.tls.certManager.issuerRef | default (dict "name" (print $name "-ca")) | toJson }}
{{- if not .Values.tls.certManager.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "switchyard.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "switchyard.metadata" (list . "-ca") | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}-ca
  secretName: {{ $name }}-ca
  duration: 87600h
  # With a new key, the nodes would reject each other until all have new certificates.
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
  issuerRef: {name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "switchyard.metadata" (list . "-ca") | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}-ca}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "switchyard.metadata" (list . "") | nindent 2 }}
spec:
  secretName: {{ include "switchyard.nodeSecret" . | quote }}
  commonName: {{ quote $name }}
  dnsNames:
    - "*.{{ include "switchyard.domain" . }}"
    - localhost
    {{- range list $name (print $name "-admin") (and (.Values.console).enabled (print $name "-console")) | compact }}
    - {{ quote . }}
    - {{ . }}.{{ $.Release.Namespace }}
    - {{ . }}.{{ $.Release.Namespace }}.svc
    - {{ . }}.{{ $.Release.Namespace }}.svc.cluster.local
    {{- end }}
    {{- range .Values.tls.certManager.extraDnsNames }}
    - {{ quote . }}
    {{- end }}
  ipAddresses: [127.0.0.1]
  uris: ["switchyard://node/frontend+matching+storage"]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA}
  issuerRef: {{ $issuer }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "switchyard.metadata" (list . "-client") | nindent 2 }}
spec:
  secretName: {{ include "switchyard.clientSecret" . | quote }}
  commonName: {{ $name }}-client
  usages: [digital signature, client auth]
  privateKey: {algorithm: ECDSA}
  issuerRef: {{ $issuer }}
{{- end }}
