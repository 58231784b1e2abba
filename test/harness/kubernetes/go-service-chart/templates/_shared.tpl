{{- define "name" }}kask-{{ .Release.Name }}{{ end }}

{{- define "selector" }}app: kask, release: {{ .Release.Name }}{{ end }}

{{- define "restricted" -}}
securityContext:
  runAsNonRoot: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}
{{- end }}
