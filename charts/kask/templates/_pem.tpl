{{/*
The sidecar's files from `mesh.certs`, by key of the Secret; empty if cert-manager has to issue them. The Go service's chart has the
word `snakeoil` in place of each file.
*/}}
{{- define "kask.mesh.files" -}}
{{- $certs := .Values.mesh.certs }}
{{- $keys := include "kask.mesh.keys" . | fromYaml }}
{{- $isGiven := false }}
{{- range $name, $_ := $keys }}
  {{- if not (regexMatch `^\s*[A-Za-z]*\s*$` (get $certs $name | default "")) }}{{ $isGiven = true }}{{ end }}
{{- end }}
{{- if $isGiven }}
  {{- $files := dict }}
  {{- range $name, $key := $keys }}
    {{- /* Removes the blanks and byte order marks around each line, and separates files that were joined without a newline. */}}
    {{- $text := regexReplaceAll `-----[ \t\x{FEFF}]*-----BEGIN` (get $certs $name | default "") "-----\n-----BEGIN" }}
    {{- $text = regexReplaceAll `[\s\x{FEFF}]*\n[\s\x{FEFF}]*` (print "\n" $text "\n") "\n" | trimPrefix "\n" }}
    {{- include "kask.refuseBadPem" (list (print "mesh.certs." $name) $text) }}
    {{- $_ := set $files $key $text }}
  {{- end }}
  {{- toJson $files }}
{{- end }}
{{- end }}

{{/* The keys of the Secret that the sidecar reads, by their names in `mesh.certs`. */}}
{{- define "kask.mesh.keys" -}}
cert: tls.crt
key: tls.key
{{- if eq .Values.mesh.client_auth "required" }}
ca: ca.crt
{{- end }}
{{- end }}

{{/* Fails if the sidecar cannot read a file in `mesh.existingSecret`. Without a cluster, or before the Secret is filled, it checks nothing. */}}
{{- define "kask.mesh.refuseBadSecret" -}}
{{- $name := .Values.mesh.existingSecret }}
{{- with $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
  {{- range include "kask.mesh.keys" $ | fromYaml }}
    {{- include "kask.refuseBadPem" (list (printf "%s in the Secret %s" . $name) (get $data . | b64dec)) }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
Fails if Envoy would not read all of a PEM file, from (name, text). Envoy silently skips a block that does not begin its line.
The message quotes nothing, because the text may be a key.
*/}}
{{- define "kask.refuseBadPem" -}}
{{- $text := regexReplaceAll `(?m)^#.*` (last .) "" }}
{{- if not (trim $text) }}
  {{- fail (printf "%s is missing, and the sidecar needs it" (first .)) }}
{{- else if not (contains "-----BEGIN" $text) }}
  {{- fail (printf "%s has no -----BEGIN line: the sidecar needs the content of a PEM file, not DER, base64 or a path" (first .)) }}
{{- else if regexMatch `.-----(BEGIN|END)` $text }}
  {{- fail (printf "%s has a blank, a byte order mark or text before -----BEGIN or -----END: each has to begin its line" (first .)) }}
{{- else if ne (len (splitList "-----BEGIN" $text)) (len (splitList "-----END" $text)) }}
  {{- fail (printf "%s is incomplete: it has a block without -----BEGIN or -----END" (first .)) }}
{{- end }}
{{- end }}
