{{- define "kask.dnsEgress" -}}
- ports:
    {{- /* A policy applies to the port of the DNS pods, which is 5353 on OpenShift. */}}
    {{- range list 53 5353 }}
    - port: {{ . }}
      protocol: UDP
    - port: {{ . }}
      protocol: TCP
    {{- end }}
  {{- with .Values.networkpolicy.egress.dns }}
  to:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{/* Egress rules for DNS, Cassandra and the configured destinations. */}}
{{- define "kask.egress" -}}
{{- $egress := .Values.networkpolicy.egress }}
{{- $config := include "kask.config" . | fromYaml }}
{{ include "kask.dnsEgress" . }}
{{- if and (eq ($config.storage | default "cassandra") "cassandra") (not (or $egress.dst_nets $egress.dst_ports)) }}
{{- /* Kask uses one port for all nodes. An IPv6 address has a port only after brackets. */}}
{{- $port := $config.cassandra.port | default 9042 }}
{{- range $config.cassandra.hosts }}
  {{- if regexMatch `^(\[.*\]|[^:]*):[0-9]+$` (toString . | trim) }}{{ $port = splitList ":" . | last | trim | atoi }}{{ end }}
{{- end }}
- ports:
    - port: {{ int $port }}
      protocol: TCP
{{- end }}
{{- with $egress.dst_ports }}
- ports:
    {{- include "kask.egressPorts" . | trim | nindent 4 }}
{{- end }}
{{- range $egress.dst_nets }}
- to:
    - ipBlock:
        {{- toYaml (omit . "ports") | nindent 8 }}
  {{- with .ports }}
  ports:
    {{- include "kask.egressPorts" . | trim | nindent 4 }}
  {{- end }}
{{- end }}
{{- with $egress.extraRules }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "kask.egressPorts" -}}
{{- range . }}
- port: {{ .port }}
  protocol: {{ .protocol | default "TCP" | upper }}
{{- end }}
{{- end }}
