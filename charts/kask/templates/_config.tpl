{{/* The configuration file of the service. Settings in `config` override all others. */}}
{{- define "kask.config" -}}
{{- $app := .Values.main_app }}
{{- $address := "0.0.0.0" }}
{{- /* Clients connect to the sidecar, and probes and scrapers to the management port. */}}
{{- if and .Values.management.enabled (include "kask.sidecarPort" .) }}{{ $address = "127.0.0.1" }}{{ end }}
{{- $config := dict
  "service_name" $app.service_name
  "base_uri" $app.base_uri
  "listen_address" ($app.listen_address | default $address)
  "listen_port" (int .Values.app.port)
  "default_ttl" (float64 $app.default_ttl | int64)
  "log_level" $app.log_level
  "depool_file" "/var/run/kask/depooled"
  "cassandra" (include "kask.config.cassandra" . | fromYaml) }}
{{- with $app.openapi_spec }}{{ $_ := set $config "openapi_spec" . }}{{ end }}
{{- with include "kask.managementPort" . }}
  {{- $_ := set $config "management" (dict "listen_address" $.Values.management.listen_address "listen_port" (int .)) }}
{{- end }}
{{- range (include "kask.secretFiles" . | fromYaml).files }}
  {{- $settings := dict }}
  {{- $path := .path }}
  {{- range .items }}{{ if .setting }}{{ $_ := set $settings .setting (printf "%s/%s" $path .path) }}{{ end }}{{ end }}
  {{- if eq .name "tls" }}{{ $_ := set $config "tls" $settings }}{{ end }}
  {{- if and (eq .name "encryption") $settings }}{{ $_ := set $config "encryption" $settings }}{{ end }}
  {{- if eq .name "log" }}{{ $_ := set $config "log_key_file" $settings.log_key_file }}{{ end }}
  {{- if eq .name "cassandra-tls" }}
    {{- $_ := set $config.cassandra "tls" (mustMergeOverwrite $settings ($config.cassandra.tls | default dict)) }}
  {{- end }}
{{- end }}
{{- /* The default of 4,000 connections needs more memory than a small pod has. */}}
{{- with include "kask.memoryLimit" . }}
  {{- $hasTls := or (hasKey $config "tls") (hasKey $.Values.config "tls") }}
  {{- if lt (int .) (ternary 400 256 $hasTls) }}{{ $_ := set $config "limits" (dict "connections" 1000) }}{{ end }}
{{- end }}
{{- range list "listen_port" "listen_socket" "management" "depool_file" }}
  {{- if hasKey $.Values.config . }}{{ fail (printf "config.%s cannot be set: the chart sets it itself, from values such as app.port and management" .) }}{{ end }}
{{- end }}
{{- /* Does not depend on the listed clients: the service has to stay closed when the last one is removed. */}}
{{- $needsCertificate := has "required" (list .Values.mesh.client_auth (dig "tls" "client_auth" "none" .Values.config | toString | lower)) }}
{{- if or $needsCertificate (hasKey .Values.config "authorization") }}{{ $_ := set $config "authentication" "required" }}{{ end }}
{{- /* The Go service's chart has `public` and `private`, without any effect. */}}
{{- $config = mustMergeOverwrite $config (deepCopy (omit .Values.config "public" "private")) }}
{{- if dig "cassandra" "authentication" "password" "" $config }}
  {{- fail "config.cassandra.authentication.password would be readable in a ConfigMap: it belongs in secrets.cassandra" }}
{{- end }}
{{- $isOpen := ne (toString $config.authentication | lower) "required" }}
{{- if and $isOpen (include "kask.sidecarPort" .) (eq .Values.mesh.client_auth "required") (ne $config.listen_address "127.0.0.1") }}
  {{- fail "clients could bypass the sidecar: mesh.client_auth: required with config.authentication: none needs management.enabled, and no listen_address" }}
{{- end }}
{{- toYaml $config }}
{{- end }}

{{- define "kask.config.cassandra" -}}
{{- $cassandra := deepCopy (.Values.main_app.cassandra | default dict) }}
{{- $_ := unset $cassandra "authentication" }}
{{- if not $cassandra.hosts }}{{ $_ := set $cassandra "hosts" (list (printf "%s-cassandra" .Release.Name)) }}{{ end }}
{{- with (include "kask.credentials" . | fromYaml).username }}
  {{- $_ := set $cassandra "authentication" (dict "username" .) }}
{{- end }}
{{- toYaml $cassandra }}
{{- end }}

{{/* The Cassandra role from `secrets.cassandra`, or from `main_app.cassandra.authentication` as in the Go service's chart. */}}
{{- define "kask.credentials" -}}
{{- $given := .Values.secrets.cassandra }}
{{- $before := dig "cassandra" "authentication" dict .Values.main_app | default dict }}
{{- $username := $given.username | default $before.username }}
{{- if and $given.existingSecret $given.usernameKey }}{{ $username = "" }}{{ end }}
{{- toYaml (dict "username" $username "password" ($given.password | default $before.password)) }}
{{- end }}

{{/* Converts a Kubernetes quantity to MiB: 150Mi, 0.4Gi, 400M, 1.5e8 or 157286400. */}}
{{- define "kask.mebibytes" -}}
{{- $quantity := toString . }}
{{- $number := regexFind "^[0-9.]+([eE][+-]?[0-9]+)?" $quantity }}
{{- $unit := trimPrefix $number $quantity }}
{{- $bytes := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- if not (and $number (hasKey $bytes $unit)) }}{{ fail (printf "%s is not a memory quantity" $quantity) }}{{ end }}
{{- divf (mulf (float64 $number) (get $bytes $unit)) 1048576 | floor | int }}
{{- end }}

{{/* The memory limit in MiB; empty if there is none. */}}
{{- define "kask.memoryLimit" -}}
{{- with (.Values.main_app.limits | default dict).memory }}{{ include "kask.mebibytes" . }}{{ end }}
{{- end }}

{{/*
Heap size of Node.js in MiB: the memory limit minus the binary (50 MiB), the request bodies and the response bodies
(4 x the largest max_value_bytes each, at least 32 MiB each) and the connections (30 KiB each, 70 KiB with TLS), up to 256 MiB.
Node.js crashes if the heap is full, so a minimum overrides that result. It has room for a request on each connection: 48 MiB plus
24 MiB per 1,000 connections (40 with TLS), and at least 72 MiB. It is lower only if the memory limit minus the binary is, and never below 48.
*/}}
{{- define "kask.heap" -}}
{{- with include "kask.memoryLimit" . }}
  {{- $config := include "kask.config" $ | fromYaml }}
  {{- $largest := $config.max_value_bytes | default 8388608 }}
  {{- range $config.namespaces }}{{ $largest = max $largest ((.).max_value_bytes | default 0) }}{{ end }}
  {{- $value := divf (float64 $largest) 1048576 }}
  {{- $bodies := mulf 2 (maxf 32 (mulf 4 $value)) }}
  {{- $count := ($config.limits).connections | default 4000 | float64 }}
  {{- $connections := divf (mulf $count (ternary 70 30 (hasKey $config "tls"))) 1024 }}
  {{- $least := addf 48 (mulf $count (ternary 0.04 0.024 (hasKey $config "tls"))) | max 72 | min (sub (int .) 50) | max 48 }}
  {{- subf (float64 .) 50 $bodies $connections | min 256 | max $least }}
{{- end }}
{{- end }}

{{/*
Changes when the service has to restart. Excludes `authorization`, which the service reloads itself, and secrets, because a
password could be guessed from its hash.
*/}}
{{- define "kask.restartChecksum" -}}
{{- $config := include "kask.config" . | fromYaml }}
{{- $nodes := omit ((.Values.main_app.certs).cassandra | default dict) "key" }}
{{- toYaml (dict "config" (omit $config "authorization") "nodes" $nodes) | sha256sum }}
{{- end }}
