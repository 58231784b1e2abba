{{- include "kask.defaults" . }}
{{- $management := include "kask.managementPort" . }}
{{- $job := printf "kask-%s-%s" .Release.Namespace .Release.Name }}
{{- $runbook := .Values.monitoring.prometheusRule.runbook | default "docs/run/runbook.md" }}
{{- with .Values.monitoring.serviceMonitor }}
{{- if .enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kask.name" $ }}-metrics
  labels:
    {{- include "kask.labels" $ | nindent 4 }}
    component: metrics
spec:
  clusterIP: None
  # Prometheus also scrapes pods that are not ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "kask.selector" $ | nindent 4 }}
  ports:
    - name: metrics
      protocol: TCP
      port: {{ $management | default (int $.Values.app.port) }}
      targetPort: {{ ternary "management" "sessions" (ne $management "") }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "kask.name" $ }}
  labels:
    {{- include "kask.textMap" (list (include "kask.labels" $ | fromYaml) .labels) | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "kask.selector" $ | nindent 6 }}
      component: metrics
  namespaceSelector:
    matchNames: [{{ toYaml $.Release.Namespace }}]
  endpoints:
    - port: metrics
      path: /metrics
      interval: {{ .interval }}
      # Keeps the label `namespace` of the metrics. The operator adds a target label with the same name.
      honorLabels: true
      {{- if and (not $management) (include "kask.servesTls" $) }}
      scheme: https
      # Prometheus connects to the address of each pod, which no certificate names.
      tlsConfig: {insecureSkipVerify: true}
      {{- end }}
      # The rules and the dashboard distinguish deployments and datacenters by these labels.
      relabelings:
        - targetLabel: job
          replacement: {{ $job }}
        - targetLabel: kubernetes_namespace
          replacement: {{ toYaml $.Release.Namespace }}
        {{- with .datacenter | default (dig "cassandra" "local_dc" "" (include "kask.config" $ | fromYaml)) }}
        - targetLabel: datacenter
          replacement: {{ include "kask.text" . | toYaml }}
        {{- end }}
{{- end }}
{{- end }}
{{- with .Values.monitoring.prometheusRule }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "kask.name" $ }}
  labels:
    {{- include "kask.textMap" (list (include "kask.labels" $ | fromYaml) .labels) | nindent 4 }}
spec:
  {{- $selector := .selector | default (printf "job=%q" $job) }}
  {{- $rules := $.Files.Get "files/rules.yml" | replace "job=\"kask\"" $selector | replace "docs/run/runbook.md" $runbook }}
  {{- $rules = replace "namespace!~\"\"" (printf "namespace!~%q" (join "|" .ignoreMissesIn)) $rules }}
  {{- $disabled := .disabled | default dict }}
  {{- $unknown := keys $disabled }}
  {{- /* The operator adds a matcher for `namespace` to the routes of an AlertmanagerConfig. */}}
  {{- $labels := include "kask.textMap" (list (dict "namespace" $.Release.Namespace) .alertLabels) | fromYaml }}
  {{- $groups := list }}
  {{- range $group := (fromYaml $rules).groups }}
    {{- $kept := list }}
    {{- range .rules }}
      {{- $unknown = without $unknown .alert }}
      {{- if .alert }}{{ $_ := merge .labels $labels }}{{ end }}
      {{- if not (and .alert (get $disabled .alert)) }}{{ $kept = append $kept . }}{{ end }}
    {{- end }}
    {{- if $kept }}{{ $groups = append $groups (set $group "rules" $kept) }}{{ end }}
  {{- end }}
  {{- with $unknown }}
    {{- fail (printf "monitoring.prometheusRule.disabled: files/rules.yml has no alert named %s" (sortAlpha . | join ", ")) }}
  {{- end }}
  {{- toYaml (dict "groups" $groups) | nindent 2 }}
{{- end }}
{{- end }}
{{- with .Values.monitoring.dashboard }}
{{- if .enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kask.name" $ }}-dashboard
  labels:
    {{- include "kask.textMap" (list (include "kask.labels" $ | fromYaml) .labels) | nindent 4 }}
data:
  kask.json: {{ $.Files.Get "files/dashboard.json" | replace "docs/run/runbook.md" $runbook | fromJson | toJson | quote }}
{{- end }}
{{- end }}
