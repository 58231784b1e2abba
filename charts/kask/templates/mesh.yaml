{{- include "kask.defaults" . }}
{{- $mesh := .Values.mesh }}
{{- if $mesh.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kask.name" . }}-envoy-config-volume
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "kask.labels" . | nindent 4 }}
data:
  envoy.yaml: |
    {{- include "kask.mesh.envoy" . | trim | nindent 4 }}
  tls_certificate_sds_secret.yaml: |
    resources:
      - "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret
        name: certificate
        tls_certificate:
          certificate_chain: {filename: /etc/envoy/ssl/tls.crt}
          private_key: {filename: /etc/envoy/ssl/tls.key}
          watched_directory: {path: /etc/envoy/ssl}
  {{- if eq $mesh.client_auth "required" }}
  client_ca_sds_secret.yaml: |
    resources:
      - "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret
        name: client_ca
        validation_context:
          trusted_ca: {filename: /etc/envoy/ssl/ca.crt}
          watched_directory: {path: /etc/envoy/ssl}
  {{- end }}
{{- if include "kask.mesh.requestsCertificate" . }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "kask.mesh.secret" . }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "kask.labels" . | nindent 4 }}
spec:
  secretName: {{ include "kask.mesh.secret" . }}
  dnsNames:
    {{- if not $mesh.certmanager.disableDefaultHosts }}
    {{- range $mesh.certmanager.domains }}
    - {{ $mesh.certmanager.default_host | default $.Release.Namespace }}.{{ . }}
    {{- end }}
    {{- end }}
    {{- range list (include "kask.service" .) (include "kask.routingService" .) | uniq }}
    - {{ include "kask.fullHost" (list $ .) }}
    {{- end }}
    {{- with $mesh.certmanager.extraFQDNs }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  revisionHistoryLimit: 2
  issuerRef:
    {{- toYaml $mesh.certmanager.issuer | nindent 4 }}
{{- else if and $mesh.public_port $mesh.existingSecret }}
{{- include "kask.mesh.refuseBadSecret" . }}
{{- else if $mesh.public_port }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "kask.mesh.secret" . }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "kask.labels" . | nindent 4 }}
type: kubernetes.io/tls
stringData:
  {{- include "kask.mesh.files" . | fromJson | toYaml | nindent 2 }}
{{- end }}
{{- end }}
