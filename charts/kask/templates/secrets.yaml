{{- include "kask.defaults" . }}
{{- include "kask.refuseUnusedSecrets" . }}
{{- range (include "kask.secretFiles" . | fromYaml).files }}
{{- if .data }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ .secret }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "kask.labels" $ | nindent 4 }}
type: Opaque
stringData:
  {{- toYaml .data | nindent 2 }}
{{- end }}
{{- end }}
