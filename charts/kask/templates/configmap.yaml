{{- include "kask.defaults" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kask.name" . }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "kask.labels" . | nindent 4 }}
data:
  config.yaml: |
    {{- include "kask.config" . | nindent 4 }}
