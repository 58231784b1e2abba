{{/* Fails if null would turn off a protection. Runs before missing values get their defaults. */}}
{{- define "kask.refuseNullProtections" -}}
{{- /* Helm removes a null value that has a default in values.yaml, so such a value is null if it is missing. */}}
{{- if .valuesFileLoaded }}
  {{- range $path := list
    "config" "main_app.cassandra" "main_app.listen_address" "management.enabled" "mesh.enabled" "mesh.client_auth"
    "secrets.encryption.keys" "secrets.encryption.existingSecret" "secrets.cassandraTls.existingSecret"
    "secrets.tls.existingSecret" "secrets.tls.clientCaKey" "persistence.existingClaim"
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
  `main_app\.(cassandra\.cluster_name|certs\.kask\.client_ca)` }}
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
Fails if a value or a variable in main_app.env names a certificate revocation list (ADR 0030), from (prefix, map). An empty value
names no list, but the service would refuse it in `config`. Global values, annotations and labels belong to other programs.
*/}}
{{- define "kask.refuseRevocationLists" -}}
{{- range $name, $value := last . }}
  {{- $path := print (first $) $name }}
  {{- if regexMatch `(?i)^global$|(annotations|labels)$` $path }}
  {{- else if kindIs "map" $value }}
    {{- include "kask.refuseRevocationLists" (list (print $path ".") $value) }}
  {{- else if eq $path "main_app.env" }}
    {{- range $value }}
      {{- if regexMatch `^KASK_(.*_)?CRL(_|$)` (toString .name) }}{{ include "kask.refuseRevocationList" (print .name " in " $path) }}{{ end }}
    {{- end }}
  {{- else if and (regexMatch `(?i)(^|\.)(client_?)?crl(_?(key|file))?$` $path) (or $value (hasPrefix "config." $path)) }}
    {{- include "kask.refuseRevocationList" $path }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "kask.refuseRevocationList" -}}
{{- fail (printf "%s names a revocation list, which Kask does not support: remove it. To lock out a stolen key, set `may: []` for its name, or replace the CA, and prefer short-lived certificates (see \"A stolen client key\" in docs/run/security.md)" .) }}
{{- end }}

{{/*
Fails if a value in `secrets` asks for a protection that would be off. "kask.secretFiles" skips each file that lacks its Secret or
its key, so the pods would otherwise start without that protection. A setting or a variable of the operator can replace the file.
*/}}
{{- define "kask.refuseUnusedSecrets" -}}
{{- $secrets := .Values.secrets }}
{{- $certs := .Values.main_app.certs | default dict }}
{{- $defaults := (include "kask.defaultValues" . | fromYaml).secrets }}
{{- $config := include "kask.config" . | fromYaml }}
{{- $env := print (toJson .Values.main_app.env) (include "kask.credentialsEnv" .) }}
{{- /* `name` is the value that names a key of the existing Secret. `content` is the file itself, if the values contain it. */}}
{{- range list
  (dict "section" "cassandra" "name" "passwordKey" "setting" "cassandra.authentication.password")
  (dict "section" "cassandra" "name" "usernameKey" "setting" "cassandra.authentication.username")
  (dict "section" "tls" "name" "certKey" "setting" "tls.cert")
  (dict "section" "tls" "name" "keyKey" "setting" "tls.key")
  (dict "section" "tls" "name" "clientCaKey" "setting" "tls.client_ca" "content" ($certs.kask).client_ca)
  (dict "section" "cassandraTls" "name" "caKey" "setting" "cassandra.tls.ca")
  (dict "section" "cassandraTls" "name" "certKey" "setting" "cassandra.tls.cert" "content" ($certs.cassandra).cert)
  (dict "section" "cassandraTls" "name" "keyKey" "setting" "cassandra.tls.key" "content" ($certs.cassandra).key)
  (dict "section" "encryption" "name" "key" "setting" "encryption.key_file" "content" $secrets.encryption.keys)
  (dict "section" "log" "name" "key" "setting" "log_key_file" "content" $secrets.log.secret) }}
  {{- $given := get $secrets .section }}
  {{- $key := get $given .name | default "" }}
  {{- $default := dig .section .name "" $defaults }}
  {{- /* An empty `key` beside `files` encrypts only the namespaces that name one of these files. */}}
  {{- $hasOnlyFiles := and $given.files (not $key) }}
  {{- $isWanted := or .content (and (not $hasOnlyFiles) (or (ne $key $default) (and $given.existingSecret $key))) }}
  {{- $setting := $config }}
  {{- range splitList "." .setting }}{{ $setting = get ($setting | default dict) . }}{{ end }}
  {{- $isOn := or $setting (contains (print "KASK_" (.setting | replace "." "_" | upper)) $env) }}
  {{- if and $isWanted (not $isOn) }}
    {{- $path := printf "secrets.%s.%s" .section .name }}
    {{- if not (or $given.existingSecret .content) }}
      {{- fail (printf "%s has no effect without secrets.%s.existingSecret, so Kask would run without %s: name the Secret, or remove %s" $path .section .setting $path) }}
    {{- else if and $given.existingSecret (not $key) }}
      {{- fail (printf "%s is empty, so Kask would run without %s: set it to the name of a key in the Secret %q" $path .setting $given.existingSecret) }}
    {{- else }}
      {{- fail (printf "the setting %s is empty, so Kask would ignore its file in the Secret: remove the empty setting from all values files" .setting) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if and $secrets.tls.clientCaKey (eq (include "kask.clientAuth" .) "none") (not (contains "KASK_TLS_CLIENT_AUTH" $env)) }}
  {{- fail "secrets.tls.clientCaKey needs config.tls.client_auth, or Kask asks no client for a certificate: set client_auth to required or optional" }}
{{- end }}
{{- range $name, $given := $secrets.encryption.files }}
  {{- $file := print "/etc/kask-encryption/" $name }}
  {{- if not $given }}
    {{- fail (printf "secrets.encryption.files.%s is empty: set it to the content of the key file, or to its key in the existing Secret" $name) }}
  {{- else if not (contains (toJson $file) (print (toJson $config) $env)) }}
    {{- fail (printf "secrets.encryption.files.%s would encrypt nothing: set a key_file in config to %s, or remove the file" $name $file) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Fails if the embedded store would lose sessions without `persistence.ephemeral`, or split them between pods. */}}
{{- define "kask.refuseLosingSessions" -}}
{{- $config := include "kask.config" . | fromYaml }}
{{- $storage := $config.storage | default "cassandra" }}
{{- if ne (include "kask.setting" (list . $config "storage") | default "cassandra" | lower) $storage }}
  {{- fail "KASK_STORAGE in main_app.env hides the store from the chart, which provides its volume: set config.storage instead" }}
{{- end }}
{{- if eq $storage "embedded" }}
  {{- if ne (include "kask.setting" (list . $config "embedded.path")) $config.embedded.path }}
    {{- fail "KASK_EMBEDDED_PATH in main_app.env could move the sessions out of their volume: set config.embedded.path instead" }}
  {{- end }}
  {{- if or .Values.autoscaling.enabled (gt (int .Values.resources.replicas) 1) }}
    {{- fail "storage: embedded needs resources.replicas: 1 and no autoscaling, because each pod would store its own sessions" }}
  {{- end }}
  {{- if not (or .Values.persistence.existingClaim .Values.persistence.ephemeral) }}
    {{- fail "storage: embedded needs a volume: set persistence.existingClaim to the name of a PersistentVolumeClaim, or persistence.ephemeral to true if every new pod may start without sessions" }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
Fails if a name is a near miss of one whose absence turns off a protection without an error. The schema has to allow unknown names
at the top level and in `mesh`, because the values of the Go service's chart have many.
*/}}
{{- define "kask.refuseMisspelledProtections" -}}
{{- range list (list "" . "secrets") (list "" . "config") (list "" . "networkpolicy") (list "mesh." .mesh "client_auth") }}
  {{- $prefix := first . }}
  {{- $wanted := last . }}
  {{- $spellings := include "kask.spellings" $wanted | splitList " " }}
  {{- range $name, $value := omit (index . 1) $wanted }}
    {{- range include "kask.spellings" $name | splitList " " }}
      {{- if and $value (has . $spellings) }}
        {{- fail (printf "%s%s has no effect, so a protection could be off: did you mean %s%s?" $prefix $name $prefix $wanted) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The letters of a name, whole and without each one in turn. Two names that differ by one typing error share a spelling. */}}
{{- define "kask.spellings" -}}
{{- $letters := regexReplaceAll "[^a-z]" (lower .) "" }}
{{- $letters }}{{ range until (len $letters) }} {{ substr 0 . $letters }}{{ substr (add1 . | int) -1 $letters }}{{ end }}
{{- end }}

{{/* Names the empty credentials and certificates, for the notes. The chart accepts them, because the Go service does. */}}
{{- define "kask.emptyCredentials" -}}
{{- $app := .Values.main_app }}
{{- $paths := list }}
{{- range $path, $section := dict
  "cassandra.authentication" $app.cassandra.authentication "cassandra.tls" $app.cassandra.tls
  "certs.cassandra" ($app.certs).cassandra "certs.kask" ($app.certs).kask }}
  {{- range $name, $value := $section }}
    {{- if eq (toString $value) "" }}{{ $paths = append $paths (printf "main_app.%s.%s" $path $name) }}{{ end }}
  {{- end }}
{{- end }}
{{- join ", " $paths }}
{{- end }}

{{/*
Names the protections that are off, for the notes. The chart cannot refuse every null: values of the Go service's chart use it, only
null removes a field of a security context, and `--reuse-values` can hide it.
*/}}
{{- define "kask.protectionsOff" -}}
{{- $config := include "kask.config" . | fromYaml }}
{{- $policy := .Values.networkpolicy }}
{{- $isOn := dict "TLS for clients" (or $config.tls (include "kask.sidecarPort" .)) "encryption.key_file" $config.encryption }}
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
