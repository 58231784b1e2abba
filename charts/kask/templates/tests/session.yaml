{{- include "kask.defaults" . }}
{{- /* The pod stays after a test, because `helm test --logs` reads the log only after Helm 3 has applied the delete policy. */}}
{{- $annotations := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
{{- $hook := dict "root" . "hook" "test" "annotations" $annotations }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "kask.name" . }}-test
  namespace: {{ quote $.Release.Namespace }}
  {{- include "kask.hookMetadata" $hook | nindent 2 }}
spec:
  {{- include "kask.hookPod" $hook | nindent 2 }}
  containers:
    - name: test
      image: {{ include "kask.image" . | quote }}
      imagePullPolicy: {{ .Values.docker.pull_policy }}
      command: [node, --eval]
      args:
        - |
          {{- .Files.Get "files/session-test.cjs" | nindent 10 }}
      env:
        - name: KASK_URL
          value: {{ include "kask.url" (dict "root" . "host" (include "kask.service" .)) }}
        {{- $requested := and (include "kask.mesh.requestsCertificate" .) (include "kask.fullHost" (list . (include "kask.service" .))) }}
        {{- with .Values.test.serverName | default $requested }}
        - name: SERVER_NAME
          value: {{ quote . }}
        {{- end }}
        {{- if .Values.test.existingSecret }}
        - name: CERTIFICATES
          value: /etc/kask-test
        {{- end }}
      resources:
        requests:
          # The minimum in clusters whose LimitRange requires 100m.
          cpu: 100m
          memory: 64Mi
        limits:
          cpu: 500m
          memory: 128Mi
      securityContext:
        {{- toYaml .Values.securityContext | nindent 8 }}
      {{- if .Values.test.existingSecret }}
      volumeMounts:
        - name: certificates
          mountPath: /etc/kask-test
          readOnly: true
      {{- end }}
  {{- with .Values.test.existingSecret }}
  volumes:
    - name: certificates
      secret:
        secretName: {{ toYaml . }}
        defaultMode: 0440
  {{- end }}
