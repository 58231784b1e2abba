{{- $name := include "name" . }}
{{- $labels := printf "{%s, chart: kask-%s, heritage: Helm}" (include "selector" .) .Chart.Version }}
{{- $app := .Values.main_app }}
{{- $mesh := .Values.mesh }}
{{- $config := pick $app "base_uri" "default_ttl" "listen_address" "cassandra" | toYaml }}
{{- $files := dict "config" (dict "config.yaml" $config) "cassandra-certs" (dict "ca.crt" $app.certs.cassandra.ca) }}
{{- with $app.certs.kask }}{{ $_ := set $files "kask-certs" (dict "cert.pem" .cert "key.pem" .key) }}{{ end }}
{{- range $prefix, $data := $files }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ $prefix }}-{{ $.Release.Name }}, labels: {{ $labels }}}
data: {{ toJson $data }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: {{ $name }}, labels: {{ $labels }}}
spec:
  replicas: {{ .Values.resources.replicas }}
  selector:
    matchLabels: { {{ include "selector" . }} }
  template:
    metadata:
      labels: { {{ include "selector" . }}, routed_via: {{ .Values.routed_via }} }
      annotations: {checksum/config: {{ sha256sum $config | quote }}, prometheus.io/scrape: 'true'}
    spec:
      {{- toYaml .Values.affinity | nindent 6 }}
      tolerations: {{ toJson .Values.tolerations }}
      containers:
        - name: {{ $name }}
          image: {{ .Values.docker.registry }}/{{ $app.image }}:{{ $app.version }}
          command: [./kask]
          args: [--config, /etc/kask/config.yaml]
          env: [{name: SERVICE_IDENTIFIER, value: {{ $name }}}]
          ports: [{containerPort: {{ .Values.app.port }}}]
          livenessProbe: {{ toJson $app.liveness_probe }}
          readinessProbe: {{ toJson $app.readiness_probe }}
          resources: {{ pick $app "requests" "limits" | toJson }}
          {{- include "restricted" . | nindent 10 }}
          volumeMounts:
            {{- range $prefix, $_ := $files }}
            - {name: {{ $prefix }}-volume, mountPath: /etc/{{ eq $prefix "config" | ternary "kask" $prefix }}}
            {{- end }}
        {{- if $mesh.enabled }}
        - name: {{ $name }}-tls-proxy
          image: {{ .Values.docker.registry }}/envoy:{{ $mesh.image_version }}
          ports: [{containerPort: {{ $mesh.public_port }}}]
          {{- include "restricted" . | nindent 10 }}
          volumeMounts:
            - {name: envoy-config-volume, mountPath: /etc/envoy/, readOnly: true}
            - {name: tls-certs-volume, mountPath: /etc/envoy/ssl, readOnly: true}
        {{- end }}
      volumes:
        {{- range $prefix, $_ := $files }}
        - {name: {{ $prefix }}-volume, configMap: {name: {{ $prefix }}-{{ $.Release.Name }}}}
        {{- end }}
        {{- if $mesh.enabled }}
        - {name: envoy-config-volume, configMap: {name: {{ $name }}-envoy-config-volume}}
        - {name: tls-certs-volume, secret: {secretName: {{ $name }}-tls-proxy-certs}}
        {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: {{ $name }}, labels: {{ $labels }}}
spec:
  podSelector:
    matchLabels: { {{ include "selector" . }} }
  policyTypes: [Ingress]
  ingress:
    - ports: [{protocol: TCP, port: {{ $mesh.enabled | ternary $mesh.public_port .Values.app.port }}}]
---
apiVersion: v1
kind: Service
{{- if not $mesh.enabled }}
metadata: {name: {{ $name }}, labels: {{ $labels }}}
spec:
  type: NodePort
  selector: { {{ include "selector" . }}, routed_via: {{ .Release.Name }} }
  ports: [{name: http, protocol: TCP, port: {{ .Values.app.port }}, nodePort: {{ .Values.service.port }}}]
{{- else }}
metadata: {name: {{ $name }}-tls-service, labels: {{ $labels }}}
spec:
  type: NodePort
  selector: {app: kask, routed_via: {{ .Release.Name }}}
  ports: [{name: {{ $name }}-https, protocol: TCP, port: {{ $mesh.public_port }}, nodePort: {{ $mesh.public_port }}}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ $name }}-envoy-config-volume, labels: {{ $labels }}}
data: {envoy.yaml: 'static_resources: {}'}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: {{ $name }}-tls-proxy-certs, labels: {{ $labels }}}
spec:
  secretName: {{ $name }}-tls-proxy-certs
  commonName: {{ $name }}-tls-proxy-certs
  issuerRef: {name: discovery, kind: ClusterIssuer}
{{- end }}
