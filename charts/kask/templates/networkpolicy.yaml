{{- include "kask.defaults" . }}
{{- $policy := .Values.networkpolicy }}
{{- $management := include "kask.managementPort" . }}
{{- if $policy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "kask.name" . }}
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
        - port: {{ include "kask.sidecarPort" . | default .Values.app.port | int }}
          protocol: TCP
      {{- with $policy.ingress.clients }}
      from:
        {{- toYaml . | nindent 8 }}
        - podSelector:
            matchLabels:
              {{- include "kask.hookSelector" (dict "root" $ "hook" "test") | nindent 14 }}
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
