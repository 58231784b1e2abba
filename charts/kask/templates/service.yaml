{{- include "kask.defaults" . }}
{{- $service := .Values.service }}
{{- $sidecar := include "kask.sidecarPort" . }}
{{- $type := ternary "NodePort" $service.type (or (not (empty $service.deployment)) (not (empty $service.nodePort))) }}
{{- if and (kindIs "bool" $service.nodePort) (not $service.nodePort) }}{{ $type = "ClusterIP" }}{{ end }}
{{- /* The Go service's chart opens the sidecar's own port on the nodes, which needs a wider range than 30000-32767. */}}
{{- $nodePort := ternary "" $service.nodePort (kindIs "bool" $service.nodePort) | default (and $service.deployment $sidecar) | default $service.port }}
{{- $port := $sidecar | default .Values.app.port | int }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kask.service" . }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "kask.labels" . | nindent 4 }}
  {{- with include "kask.textMap" (list $service.annotations) }}
  annotations:
    {{- . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $type }}
  {{- with $service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  selector:
    app: {{ include "kask.chart" . }}
    routed_via: {{ toYaml .Release.Name }}
  ports:
    - name: {{ if $sidecar }}https{{ else }}http{{ end }}
      protocol: TCP
      port: {{ $port }}
      # A number, because pods of the Go service's chart have no port names and still receive requests during the upgrade.
      targetPort: {{ $port }}
      {{- if and (eq $type "NodePort") $nodePort }}
      nodePort: {{ int $nodePort }}
      {{- end }}
