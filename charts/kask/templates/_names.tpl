{{/* Names, labels and selectors are those of the Go service's chart, because the selector of a Deployment cannot change. */}}

{{- define "kask.chart" -}}
{{ .Values.chartName | default .Chart.Name | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/* Suffixes add up to 20 characters, and Kubernetes names have at most 63. */}}
{{- define "kask.name" -}}
{{- $name := printf "%s-%s" (.Values.chartName | default .Chart.Name) .Release.Name }}
{{- if gt (len $name) 43 }}{{ fail (printf "%s is too long for a Kubernetes name: chartName and the release name have at most 43 characters, with the hyphen" $name) }}{{ end }}
{{- $name }}
{{- end }}

{{- define "kask.service" -}}
{{ include "kask.name" . }}{{ if include "kask.sidecarPort" . }}-tls-service{{ end }}
{{- end }}

{{/* The release whose Service sends requests to the pods. For a canary, this is another release. */}}
{{- define "kask.routingRelease" -}}
{{ include "kask.text" (.Values.podLabels.routed_via | default .Values.routed_via | default .Release.Name) }}
{{- end }}

{{/* The Service that sends requests to the pods. */}}
{{- define "kask.routingService" -}}
{{ .Values.chartName | default .Chart.Name }}-{{ include "kask.routingRelease" . }}{{ if include "kask.sidecarPort" . }}-tls-service{{ end }}
{{- end }}

{{/* The name of a Service in the certificate that the chart requests, from (root, Service). */}}
{{- define "kask.fullHost" -}}
{{ last . }}.{{ (first .).Release.Namespace }}.svc.cluster.local
{{- end }}

{{/* URL of the sessions, from (root, host). */}}
{{- define "kask.url" -}}
{{- $sidecar := include "kask.sidecarPort" .root }}
{{- $config := include "kask.config" .root | fromYaml }}
{{- if or $sidecar $config.tls }}https{{ else }}http{{ end }}://{{ .host }}:{{ $sidecar | default $config.listen_port | int }}/{{ with include "kask.setting" (list .root $config "base_uri") | trimAll "/" }}{{ . }}/{{ end }}
{{- end }}

{{- define "kask.selector" -}}
app: {{ include "kask.chart" . }}
release: {{ toYaml .Release.Name }}
{{- end }}

{{/* Excludes the chart version, so that a new chart version alone does not restart pods. */}}
{{- define "kask.podLabels" -}}
{{ include "kask.selector" . }}
routed_via: {{ include "kask.routingRelease" . | toYaml }}
app.kubernetes.io/name: kask
app.kubernetes.io/instance: {{ toYaml .Release.Name }}
{{- end }}

{{- define "kask.labels" -}}
{{ include "kask.selector" . }}
chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
heritage: {{ .Release.Service }}
app.kubernetes.io/name: kask
app.kubernetes.io/instance: {{ toYaml .Release.Name }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
{{- end }}

{{- define "kask.image" -}}
{{ with .Values.docker.registry }}{{ . }}/{{ end }}{{ .Values.main_app.image }}:{{ include "kask.tag" (list "main_app.version" (.Values.main_app.version | default .Chart.AppVersion)) }}
{{- end }}

{{/*
The tag of an image, from (name of the value, tag). Without quotes, 1.10 has already become 1.1, and 2.0 has become 2. Longer whole
numbers, such as dates, are accepted.
*/}}
{{- define "kask.tag" -}}
{{- $tag := include "kask.text" (last .) }}
{{- if and (kindIs "float64" (last .)) (not (regexMatch "^[0-9]{4,15}$" $tag)) }}
  {{- fail (printf "%s is the number %s, which may have lost digits: put the tag in quotes" (first .) $tag) }}
{{- end }}
{{- $tag }}
{{- end }}

{{/* Labels that identify a hook, from (root, hook). Every selector for the pods of Kask has another `app`. */}}
{{- define "kask.hookSelector" -}}
app: {{ include "kask.chart" .root }}-{{ .hook }}
release: {{ toYaml .root.Release.Name }}
{{- end }}

{{/* A value as text. Helm reads numbers as floats, and would print 20261231 as 2.0261231e+07. */}}
{{- define "kask.text" -}}
{{ if kindIs "float64" . }}{{ toJson . }}{{ else }}{{ . }}{{ end }}
{{- end }}

{{/* Merges a list of maps into labels or annotations, whose values must be strings. Later maps override, and null removes an entry. */}}
{{- define "kask.textMap" -}}
{{- $merged := dict }}
{{- range . }}
  {{- range $name, $value := . }}
    {{- if kindIs "invalid" $value }}{{ $_ := unset $merged $name }}{{ else }}{{ $_ := set $merged $name (include "kask.text" $value) }}{{ end }}
  {{- end }}
{{- end }}
{{- with $merged }}{{ toYaml . }}{{ end }}
{{- end }}
