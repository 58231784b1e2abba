{{/*
Lists the directories with files from Secrets: name, path, secret and items, and the data if the chart creates the Secret.
An item has the key in the Secret, the file name, and the setting that contains the path of the file.
*/}}
{{- define "kask.secretFiles" -}}
{{- $secrets := .Values.secrets }}
{{- $certs := .Values.main_app.certs | default dict }}
{{- $kask := $certs.kask | default dict }}
{{- $nodes := $certs.cassandra | default dict }}
{{- if and $kask (not (and $kask.cert $kask.key)) }}{{ fail "main_app.certs.kask needs both cert and key" }}{{ end }}
{{- $keyFiles := list (dict "key" $secrets.encryption.key "path" "keys" "setting" "key_file" "data" $secrets.encryption.keys) }}
{{- range $name, $given := $secrets.encryption.files }}
  {{- $keyFiles = append $keyFiles (dict "key" $given "path" $name "data" $given) }}
{{- end }}
{{- $candidates := list
  (dict "name" "cassandra" "path" "/etc/kask-cassandra" "given" $secrets.cassandra "items" (list
    (dict "key" $secrets.cassandra.passwordKey "path" "password" "data" (include "kask.credentials" . | fromYaml).password)))
  (dict "name" "tls" "path" "/etc/kask-certs" "given" $secrets.tls "items" (list
    (dict "key" $secrets.tls.certKey "path" "cert.pem" "setting" "cert" "data" $kask.cert)
    (dict "key" $secrets.tls.keyKey "path" "key.pem" "setting" "key" "data" $kask.key)
    (dict "key" $secrets.tls.clientCaKey "path" "client-ca.pem" "setting" "client_ca" "data" $kask.client_ca)))
  (dict "name" "cassandra-tls" "path" "/etc/cassandra-certs" "given" $secrets.cassandraTls "items" (list
    (dict "key" $secrets.cassandraTls.caKey "path" "ca.crt" "setting" "ca" "data" $nodes.ca)
    (dict "key" $secrets.cassandraTls.certKey "path" "tls.crt" "setting" "cert" "data" $nodes.cert)
    (dict "key" $secrets.cassandraTls.keyKey "path" "tls.key" "setting" "key" "data" $nodes.key)))
  (dict "name" "encryption" "path" "/etc/kask-encryption" "given" $secrets.encryption "items" $keyFiles)
  (dict "name" "log" "path" "/etc/kask-log" "given" $secrets.log "items" (list
    (dict "key" $secrets.log.key "path" "secret" "setting" "log_key_file" "data" $secrets.log.secret))) }}
{{- $files := list }}
{{- range $candidates }}
  {{- $existing := .given.existingSecret }}
  {{- $items := list }}
  {{- $data := dict }}
  {{- range .items }}
    {{- if and $existing .key }}{{ $items = append $items (omit . "data") }}{{ end }}
    {{- if and (not $existing) .data }}
      {{- $items = append $items (set (omit . "data") "key" .path) }}
      {{- $_ := set $data .path (toString .data) }}
    {{- end }}
  {{- end }}
  {{- $secret := $existing | default (printf "%s-%s" (include "kask.name" $) .name) }}
  {{- if $items }}
    {{- $files = append $files (dict "name" .name "path" .path "secret" $secret "items" $items "data" $data) }}
  {{- end }}
{{- end }}
{{- toYaml (dict "files" $files) }}
{{- end }}

{{/*
Fails if a value is not text, from (prefix, map). `toYaml` replaces bytes that are not UTF-8, which match U+FFFD here. For some
control characters it returns nothing, and the release would lose all its Secrets.
*/}}
{{- define "kask.refuseBinary" -}}
{{- range $name, $value := last . }}
  {{- if kindIs "map" $value }}
    {{- include "kask.refuseBinary" (list (print (first $) $name ".") $value) }}
  {{- else if regexMatch `[\x7F-\x9F\x{FFFD}-\x{FFFF}]` (toString $value) }}
    {{- fail (printf "%s%s is not UTF-8 text: convert a certificate in DER to PEM, and put other binary files into an existing Secret" (first $) $name) }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "kask.secretMounts" -}}
{{- range (include "kask.secretFiles" . | fromYaml).files }}
- name: {{ .name }}
  mountPath: {{ .path }}
  readOnly: true
{{- end }}
{{- end }}

{{- define "kask.secretVolumes" -}}
{{- range (include "kask.secretFiles" . | fromYaml).files }}
- name: {{ .name }}
  secret:
    secretName: {{ toYaml .secret }}
    defaultMode: 0440
    items:
      {{- range .items }}
      - key: {{ toYaml .key }}
        path: {{ toYaml .path }}
      {{- end }}
{{- end }}
{{- end }}

{{/* Variables for the password and for a user name from a Secret, which are not in the configuration file. */}}
{{- define "kask.credentialsEnv" -}}
{{- $given := .Values.secrets.cassandra }}
{{- range (include "kask.secretFiles" . | fromYaml).files }}
{{- if eq .name "cassandra" }}
- name: KASK_CASSANDRA_AUTHENTICATION_PASSWORD_FILE
  value: /etc/kask-cassandra/password
{{- if and $given.existingSecret $given.usernameKey }}
- name: KASK_CASSANDRA_AUTHENTICATION_USERNAME
  valueFrom:
    secretKeyRef:
      name: {{ toYaml .secret }}
      key: {{ toYaml $given.usernameKey }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
