{{- include "kask.defaults" . }}
{{- $policy := .Values.networkpolicy }}
{{- $management := include "kask.managementPort" . }}
{{- $port := include "kask.sidecarPort" . | default .Values.app.port | int }}
{{- $test := include "kask.hookSelector" (dict "root" . "hook" "test") }}
{{- $schema := include "kask.hookSelector" (dict "root" . "hook" "schema") }}
{{- if $policy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "kask.name" . }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "kask.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "kask.selector" . | nindent 6 }}
  policyTypes:
    - Ingress
    {{- if $policy.egress.enabled }}
    - Egress
    {{- end }}
  ingress:
    - ports:
        - port: {{ $port }}
          protocol: TCP
      {{- with $policy.ingress.clients }}
      from:
        {{- toYaml . | nindent 8 }}
        {{- /* `helm test` connects through the Service of its own release. */}}
        - podSelector:
            matchLabels:
              {{- set (fromYaml $test) "release" (include "kask.routingRelease" $) | toYaml | nindent 14 }}
      {{- end }}
    # For scrapers. Without a management port, the session port has the metrics.
    - ports:
        - port: {{ $management | default .Values.app.port | int }}
          protocol: TCP
        {{- if and .Values.mesh.enabled .Values.mesh.telemetry.enabled }}
        - port: {{ int .Values.mesh.telemetry.port }}
          protocol: TCP
        {{- end }}
      {{- with $policy.ingress.scrapers | default $policy.ingress.clients }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
  {{- if $policy.egress.enabled }}
  egress:
    {{- include "kask.egress" . | trim | nindent 4 }}
  {{- end }}
{{- end }}
{{- if and $policy.enabled $policy.egress.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "kask.name" . }}-test
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- $test | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- $test | nindent 6 }}
  policyTypes: [Egress]
  egress:
    {{- include "kask.dnsEgress" . | nindent 4 }}
    - to:
        - podSelector:
            matchLabels:
              app: {{ include "kask.chart" . }}
              routed_via: {{ toYaml .Release.Name }}
      ports:
        - port: {{ $port }}
          protocol: TCP
    {{- with $policy.egress.extraRules }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- if .Values.schema.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "kask.name" . }}-schema
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- $schema | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-5"
    {{- /* With hook-succeeded, Helm could delete the policy after its timeout, while the job still runs. */}}
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  podSelector:
    matchLabels:
      {{- $schema | nindent 6 }}
  policyTypes: [Egress]
  egress:
    {{- include "kask.egress" . | trim | nindent 4 }}
{{- end }}
{{- end }}
