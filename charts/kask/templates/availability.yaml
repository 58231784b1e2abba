{{- include "kask.defaults" . }}
{{- if .Values.podDisruptionBudget.enabled }}
{{- /* Kubernetes accepts either minAvailable or maxUnavailable. */}}
{{- $budget := omit .Values.podDisruptionBudget "enabled" (ternary "maxUnavailable" "" (hasKey .Values.podDisruptionBudget "minAvailable")) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "kask.name" . }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "kask.labels" . | nindent 4 }}
spec:
  {{- toYaml $budget | nindent 2 }}
  selector:
    matchLabels:
      {{- include "kask.selector" . | nindent 6 }}
{{- end }}
{{- if .Values.autoscaling.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "kask.name" . }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "kask.labels" . | nindent 4 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: {{ include "kask.name" . }}
  minReplicas: {{ int .Values.autoscaling.minReplicas }}
  maxReplicas: {{ int .Values.autoscaling.maxReplicas }}
  metrics:
    # Excludes the sidecar, which has CPU requests of its own.
    - type: ContainerResource
      containerResource:
        name: cpu
        container: {{ include "kask.name" . }}
        target:
          type: Utilization
          averageUtilization: {{ int .Values.autoscaling.targetCPUUtilizationPercentage }}
{{- end }}
