{{- include "kask.defaults" . }}
{{- if .Values.schema.enabled }}
{{- $schema := .Values.schema }}
{{- $hook := dict "root" . "hook" "schema" }}
{{- $name := printf "%s-schema" (include "kask.name" .) }}
{{- $credentials := include "kask.credentials" . | fromYaml }}
{{- $isOwnRole := or $schema.username $schema.existingSecret }}
{{- $existing := ternary $schema.existingSecret .Values.secrets.cassandra.existingSecret (not (empty $isOwnRole)) }}
{{- $keys := ternary $schema .Values.secrets.cassandra (not (empty $isOwnRole)) }}
{{- $password := ternary $schema.password $credentials.password (not (empty $isOwnRole)) }}
{{- /* The hook runs before the other resources of the release exist, so it has a Secret of its own. */}}
{{- $config := include "kask.config" . | fromYaml }}
{{- $_ := set $config "default_ttl" (int64 $config.default_ttl) }}
{{- /* The job does not read sessions, so it has no key files. The tables in `previous` exist. */}}
{{- range $config.namespaces }}{{ with . }}{{ $_ := unset (unset . "key_file") "previous" }}{{ end }}{{ end }}
{{- $config = pick $config "cassandra" "base_uri" "default_ttl" "max_ttl" "namespaces" }}
{{- with $schema.username }}{{ $_ := set $config.cassandra "authentication" (dict "username" (trim .)) }}{{ end }}
{{- $files := dict "config.yaml" (toYaml $config) }}
{{- if and $password (not $existing) }}{{ $_ := set $files "password" $password }}{{ end }}
{{- $tls := list }}
{{- range (include "kask.secretFiles" . | fromYaml).files }}
  {{- if eq .name "cassandra-tls" }}{{ $tls = append $tls . }}{{ end }}
{{- end }}
{{- range $tls }}{{ $files = merge $files .data }}{{ end }}
{{- $inherited := include "kask.schemaInherits" (dict "root" . "config" $config) | fromYaml }}
{{- /* If the service has no password in a Secret, a volume in `main_app` may have the name or the path of that Secret. */}}
{{- $roleVolume := ternary "schema-role" "cassandra" (not (empty $isOwnRole)) }}
{{- $roleEnv := list }}
{{- if or $existing $password }}
  {{- $directory := ternary "/etc/kask" (print "/etc/kask-" $roleVolume) (empty $existing) }}
  {{- $roleEnv = list (dict "name" "KASK_CASSANDRA_AUTHENTICATION_PASSWORD_FILE" "value" (print $directory "/password")) }}
{{- end }}
{{- if and $existing $keys.usernameKey }}
  {{- $source := dict "secretKeyRef" (dict "name" $existing "key" $keys.usernameKey) }}
  {{- $roleEnv = append $roleEnv (dict "name" "KASK_CASSANDRA_AUTHENTICATION_USERNAME" "valueFrom" $source) }}
{{- end }}
{{- range $variable := $inherited.env }}
  {{- range $roleEnv }}{{ if eq .name $variable.name }}{{ $roleEnv = without $roleEnv . }}{{ end }}{{ end }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "kask.hookSelector" $hook | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
type: Opaque
stringData:
  {{- toYaml $files | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "kask.hookSelector" $hook | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 300
  template:
    metadata:
      {{- include "kask.hookMetadata" $hook | nindent 6 }}
    spec:
      {{- include "kask.hookPod" $hook | nindent 6 }}
      containers:
        - name: schema
          image: {{ include "kask.image" . | quote }}
          imagePullPolicy: {{ .Values.docker.pull_policy }}
          command: [./kask]
          args:
            - schema
            - apply
            {{- range $datacenter, $replicas := $schema.datacenters }}
            - --datacenter
            - {{ $datacenter }}={{ int $replicas }}
            {{- end }}
            - --config
            - /etc/kask/config.yaml
          {{- with concat $roleEnv $inherited.env }}
          env:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          resources:
            requests:
              cpu: 100m
              memory: 100Mi
            limits:
              cpu: '1'
              memory: 150Mi
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - name: config-volume
              mountPath: /etc/kask
              readOnly: true
            {{- if $existing }}
            - name: {{ $roleVolume }}
              mountPath: /etc/kask-{{ $roleVolume }}
              readOnly: true
            {{- end }}
            {{- range $tls }}
            - name: {{ .name }}
              mountPath: {{ .path }}
              readOnly: true
            {{- end }}
            {{- with $inherited.mounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config-volume
          secret:
            secretName: {{ $name }}
            defaultMode: 0440
        {{- with $existing }}
        - name: {{ $roleVolume }}
          secret:
            secretName: {{ toYaml . }}
            defaultMode: 0440
            items:
              - key: {{ toYaml $keys.passwordKey }}
                path: password
        {{- end }}
        {{- range $tls }}
        - name: {{ .name }}
          secret:
            secretName: {{ ternary $name .secret (not (empty .data)) | toYaml }}
            defaultMode: 0440
            items:
              {{- range .items }}
              - key: {{ toYaml .key }}
                path: {{ toYaml .path }}
              {{- end }}
        {{- end }}
        {{- with $inherited.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
