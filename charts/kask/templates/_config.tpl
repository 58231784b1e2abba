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
{{- /* 5 s for the load balancer, and 10 s in which the sidecar sends its clients away (see its preStop hook). */}}
{{- if include "kask.sidecarPort" . }}{{ $_ := set $config "shutdown_delay_ms" 15000 }}{{ end }}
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
    {{- $given := $config.cassandra.tls | default dict }}
    {{- if not $given.ca }}{{ $given = omit $given "ca" }}{{ end }}
    {{- $_ := set $config.cassandra "tls" (mustMergeOverwrite $settings $given) }}
  {{- end }}
{{- end }}
{{- /* The defaults of 4,000 connections and values of 8 MiB need more memory than a small pod has. */}}
{{- with include "kask.memoryLimit" . }}
  {{- if lt (int .) 400 }}
    {{- $hasTls := or (hasKey $config "tls") (hasKey $.Values.config "tls") }}
    {{- $_ := set $config "limits" (dict "connections" (ternary 500 1000 $hasTls)) }}
    {{- $_ := set $config "max_value_bytes" 1048576 }}
  {{- end }}
{{- end }}
{{- range list "listen_port" "listen_socket" "management" "depool_file" }}
  {{- if hasKey $.Values.config . }}{{ fail (printf "config.%s cannot be set: the chart sets it itself, from values such as app.port and management" .) }}{{ end }}
{{- end }}
{{- /* Does not depend on the listed clients: the service has to stay closed when the last one is removed. */}}
{{- $needsCertificate := or (eq .Values.mesh.client_auth "required") (ne (dig "tls" "client_auth" "none" .Values.config | toString | lower) "none") }}
{{- if or $needsCertificate (hasKey .Values.config "authorization") }}{{ $_ := set $config "authentication" "required" }}{{ end }}
{{- /* The Go service's chart has `public` and `private`, without any effect. */}}
{{- $config = mustMergeOverwrite $config (deepCopy (omit .Values.config "public" "private")) }}
{{- if dig "cassandra" "authentication" "password" "" $config }}
  {{- fail "config.cassandra.authentication.password would be readable in a ConfigMap: it belongs in secrets.cassandra" }}
{{- end }}
{{- /* An earlier values file may have had the path of the authority. TLS stays on only if the authority is also in a Secret. */}}
{{- if not ($config.cassandra.tls).ca }}
  {{- range include "kask.nullPaths" (list "main_app.cassandra." $app.cassandra) | splitList "\n" }}
    {{- if regexMatch `\.tls(\.ca)?$` . }}{{ include "kask.refuseNull" . }}{{ end }}
  {{- end }}
  {{- if hasKey ($config.cassandra.tls | default dict) "ca" }}{{ fail "cassandra.tls.ca is empty: to connect without TLS, remove it from all values files" }}{{ end }}
  {{- $tls := $config.cassandra.tls }}
  {{- $isWanted := and (kindIs "map" $tls) (or (not $tls) (eq (toString $tls.enable_host_verification) "true")) }}
  {{- if and $isWanted (not (contains "KASK_CASSANDRA_TLS_CA" (toJson $app.env))) }}{{ fail "cassandra.tls.ca is missing: set it, or remove cassandra.tls" }}{{ end }}
{{- end }}
{{- /* The service accepts any case and blanks, and the templates compare with lower case. */}}
{{- with $config.storage }}{{ $_ := set $config "storage" (toString . | trim | lower) }}{{ end }}
{{- toYaml $config }}
{{- end }}

{{/*
The value that the service uses for a setting, from (root, config, path): a variable in `main_app.env` overrides the file. Empty if
neither has the setting, and `unknown` for a variable that Kubernetes reads from elsewhere.
*/}}
{{- define "kask.setting" -}}
{{- $value := index . 1 }}
{{- range splitList "." (last .) }}{{ $value = get ($value | default dict) . }}{{ end }}
{{- range (first .).Values.main_app.env }}
  {{- if eq .name (print "KASK_" (last $ | replace "." "_" | upper)) }}
    {{- $value = .value | default (ternary "unknown" $value (hasKey . "valueFrom")) }}
  {{- end }}
{{- end }}
{{- toString $value | trim }}
{{- end }}

{{- define "kask.config.cassandra" -}}
{{- $cassandra := deepCopy (.Values.main_app.cassandra | default dict) }}
{{- $_ := unset $cassandra "authentication" }}
{{- if not $cassandra.hosts }}{{ $_ := set $cassandra "hosts" (list (printf "%s-cassandra" .Release.Name)) }}{{ end }}
{{- with (include "kask.credentials" . | fromYaml).username }}
  {{- $_ := set $cassandra "authentication" (dict "username" (trim .)) }}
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

{{/* Converts a Kubernetes quantity, such as 150Mi, 0.4Gi, 2500m or 1.5e8, to a number of bytes or cores. */}}
{{- define "kask.quantity" -}}
{{- $quantity := toString . | trim }}
{{- $number := regexFind `^[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]+)?` $quantity }}
{{- $unit := trimPrefix $number $quantity }}
{{- $factors := dict
  "n" 1e-9 "u" 1e-6 "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18
  "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 "Ei" 1152921504606846976 }}
{{- if not (and $number (hasKey $factors $unit)) }}{{ fail (printf "%s is not a Kubernetes quantity" $quantity) }}{{ end }}
{{- mulf (float64 $number) (get $factors $unit) }}
{{- end }}

{{/* Converts a quantity of CPU to millicores, rounded up as in Kubernetes. */}}
{{- define "kask.millicores" -}}
{{ mulf (include "kask.quantity" .) 1000 | ceil }}
{{- end }}

{{/* The memory limit in MiB; empty if there is none. */}}
{{- define "kask.memoryLimit" -}}
{{- with (.Values.main_app.limits | default dict).memory }}{{ divf (include "kask.quantity" .) 1048576 | floor | int }}{{ end }}
{{- end }}

{{/*
Heap size of Node.js in MiB. Node.js crashes if the heap is full, so it has room for the worst that each client can do: 64 MiB plus
48 MiB per 1,000 connections (64 with TLS). It is lower only if the memory limit minus the binary (50 MiB) is, and never below 48.
*/}}
{{- define "kask.heap" -}}
{{- with include "kask.memoryLimit" . }}
  {{- $config := include "kask.config" $ | fromYaml }}
  {{- $count := ($config.limits).connections | default 4000 | float64 }}
  {{- addf 64 (mulf $count (ternary 0.064 0.048 (hasKey $config "tls"))) | min (sub (int .) 50) | max 48 }}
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
