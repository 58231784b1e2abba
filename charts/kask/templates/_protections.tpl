{{/* Fails if null would turn off a protection. Runs before missing values get their defaults. */}}
{{- define "kask.refuseNullProtections" -}}
{{- /* Helm removes a null value that has a default in values.yaml, so such a value is null if it is missing. */}}
{{- if .valuesFileLoaded }}
  {{- range $path := list
    "config" "main_app.cassandra" "main_app.listen_address" "management.enabled" "mesh.enabled" "mesh.client_auth"
    "secrets.encryption.keys" "secrets.encryption.existingSecret" "secrets.cassandraTls.existingSecret"
    "secrets.tls.existingSecret" "secrets.tls.clientCaKey" "secrets.tls.clientCrlKey" "persistence.existingClaim"
    "networkpolicy.ingress.clients" "networkpolicy.ingress.scrapers" "networkpolicy.egress.dns" }}
    {{- $value := $ }}
    {{- $names := list }}
    {{- range splitList "." $path }}
      {{- $names = append $names . }}
      {{- $value = index $value . }}
      {{- if kindIs "invalid" $value }}{{ include "kask.refuseNull" (join "." $names) }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $config := .config | default dict }}
{{- range $name, $section := dict "tls" $config.tls "encryption" $config.encryption "cassandra.tls" ($config.cassandra).tls }}
  {{- if and (kindIs "map" $section) (not $section) }}{{ fail (printf "config.%s is empty: remove it, or give it settings" $name) }}{{ end }}
{{- end }}
{{- $protections := list
  `config\.(encryption|previous|namespaces|tls)(\..*)?`
  `config\.(authentication|listen_address)`
  `config\.cassandra(\.cluster_name|\.tls|\.tls\.ca)?`
  `main_app\.(cassandra\.cluster_name|certs\.kask\.client_(ca|crl))` }}
{{- range include "kask.nullPaths" (list "" (pick . "config" "main_app")) | splitList "\n" }}
  {{- if regexMatch (printf "^(%s)$" (join "|" $protections)) . }}{{ include "kask.refuseNull" . }}{{ end }}
{{- end }}
{{- end }}

{{- define "kask.refuseNull" -}}
{{- fail (printf "%s is null, which could turn off a protection: remove it from all values files, or give it a value (see \"Unset a value\" in the chart's README)" .) }}
{{- end }}

{{/* The path of each null value on a line of its own, from (prefix, map). */}}
{{- define "kask.nullPaths" -}}
{{- range $name, $value := last . }}
  {{- $path := print (first $) $name }}
  {{- if kindIs "invalid" $value }}{{ println $path }}{{ end }}
  {{- if kindIs "map" $value }}{{ include "kask.nullPaths" (list (print $path ".") $value) }}{{ end }}
{{- end }}
{{- end }}

{{/*
Names the protections that are off, for the notes. The chart cannot refuse every null: values of the Go service's chart use it, only
null removes a field of a security context, and `--reuse-values` can hide it.
*/}}
{{- define "kask.protectionsOff" -}}
{{- $config := include "kask.config" . | fromYaml }}
{{- $policy := .Values.networkpolicy }}
{{- $isOn := dict "TLS for clients" (or $config.tls (include "kask.sidecarPort" .)) "encryption.key_file" $config.encryption }}
{{- if ($config.tls).client_ca }}{{ $_ := set $isOn "tls.client_crl" $config.tls.client_crl }}{{ end }}
{{- if eq ($config.storage | default "cassandra") "cassandra" }}
  {{- $_ := set $isOn "TLS to Cassandra" ($config.cassandra.tls).ca }}
  {{- $_ := set $isOn "cassandra.cluster_name" $config.cassandra.cluster_name }}
  {{- $_ := set $isOn "networkpolicy.egress.dst_nets" (and $policy.enabled $policy.egress.enabled $policy.egress.dst_nets) }}
{{- end }}
{{- range $context, $fields := pick (include "kask.defaultValues" . | fromYaml) "podSecurityContext" "securityContext" }}
  {{- range keys (omit $fields "fsGroup") }}
    {{- $_ := set $isOn (print $context "." .) (not (has (index $.Values $context . | toJson) (list "null" "{}"))) }}
  {{- end }}
{{- end }}
{{- $off := list }}
{{- range $name, $value := $isOn }}{{ if not $value }}{{ $off = append $off $name }}{{ end }}{{ end }}
{{- join ", " $off }}
{{- end }}
