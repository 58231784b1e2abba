{{/* Fails unless the values say who may connect. The Go service's `service.deployment` opens a port on the nodes on purpose. */}}
{{- define "kask.refuseUnstatedAccess" -}}
{{- $access := include "kask.access" . | fromYaml }}
{{- if $access.bypassesSidecar }}
  {{- fail "clients could bypass the sidecar: mesh.client_auth: required without authentication: required needs management.enabled, and no listen_address" }}
{{- end }}
{{- if and $access.isOpen (not (or .Values.allowEveryClient .Values.service.deployment)) }}
  {{- fail (concat
    (list "the values do not say who may read, replace and delete sessions. Choose one way (see \"Who may connect\" in the chart's README):"
      "  by certificate: set mesh.client_auth or config.tls.client_auth to required, and list the clients in config.authorization.clients"
      "  by network:     set networkpolicy.ingress.clients, for example to [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: mediawiki}}}]"
      "  everybody:      set allowEveryClient to true")
    $access.gaps | join "\n") }}
{{- end }}
{{- end }}

{{/*
Who can use the sessions. `isOpen`: neither certificates nor the network policy restrict the clients. `gaps`: why a restriction in
the values has no effect. `bypassesSidecar`: only the sidecar verifies clients, and other pods can connect to the service itself.
*/}}
{{- define "kask.access" -}}
{{- $config := include "kask.config" . | fromYaml }}
{{- $mesh := .Values.mesh }}
{{- $sidecar := include "kask.sidecarPort" . }}
{{- /* The default is that of isAuthenticationRequired in the service. */}}
{{- $authentication := include "kask.setting" (list . $config "authentication") | default (ternary "none" "required" (empty ($config.tls).client_ca)) }}
{{- $needsIdentity := eq (lower $authentication) "required" }}
{{- $serviceVerifies := eq (include "kask.setting" (list . $config "tls.client_auth") | lower) "required" }}
{{- $sidecarVerifies := and $sidecar (eq $mesh.client_auth "required") }}
{{- $isLocal := eq (include "kask.setting" (list . $config "listen_address")) "127.0.0.1" }}
{{- $gaps := list }}
{{- if and (not $needsIdentity) (eq (toString $config.authentication | lower) "required") }}
  {{- $gaps = append $gaps "KASK_AUTHENTICATION in main_app.env overrides authentication: required." }}
{{- end }}
{{- if and (not $sidecar) (eq $mesh.client_auth "required") }}
  {{- $gaps = append $gaps "mesh.client_auth has no effect without mesh.enabled and mesh.public_port." }}
{{- end }}
{{- range ternary $mesh.request_headers_to_add list (ne $sidecar "") }}
  {{- if eq (lower .header) "x-forwarded-client-cert" }}
    {{- $needsIdentity = false }}
    {{- $gaps = append $gaps "x-forwarded-client-cert in mesh.request_headers_to_add gives every client an identity." }}
  {{- end }}
{{- end }}
{{- $policyGap := include "kask.policyGap" . }}
{{- $isListed := and .Values.networkpolicy.ingress.clients (not $policyGap) }}
{{- toYaml (dict
  "isOpen" (not (or $needsIdentity $serviceVerifies $sidecarVerifies $isListed))
  "gaps" (append $gaps $policyGap | compact)
  "bypassesSidecar" (and $sidecarVerifies (ne (lower $authentication) "required") (not $isLocal))) }}
{{- end }}

{{/* Why other pods than those in `networkpolicy.ingress.clients` can use the sessions; empty if they cannot, or if the list is empty. */}}
{{- define "kask.policyGap" -}}
{{- $policy := .Values.networkpolicy }}
{{- $hasEverybody := false }}
{{- range $policy.ingress.clients }}
  {{- $selectors := list .namespaceSelector .podSelector }}
  {{- $selectsAll := hasKey . "namespaceSelector" }}
  {{- range $selectors }}{{ if or (.).matchLabels (.).matchExpressions }}{{ $selectsAll = false }}{{ end }}{{ end }}
  {{- if or $selectsAll (hasSuffix "/0" (toString (.ipBlock).cidr)) }}{{ $hasEverybody = true }}{{ end }}
{{- end }}
{{- if not $policy.ingress.clients }}
{{- else if not $policy.enabled -}}
networkpolicy.ingress.clients has no effect without networkpolicy.enabled.
{{- else if (.Values.affinity).hostNetwork -}}
networkpolicy.ingress.clients has no effect on a pod with hostNetwork.
{{- else if $hasEverybody -}}
networkpolicy.ingress.clients has a peer that matches every pod or every address.
{{- else if and $policy.ingress.scrapers (not .Values.management.enabled) -}}
networkpolicy.ingress.scrapers can use the sessions too, unless management.enabled gives the metrics a port of their own.
{{- end }}
{{- end }}
