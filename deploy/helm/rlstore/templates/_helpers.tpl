{{/* A value as text. Helm reads 20270105 from a file, or with --reuse-values, as a float that prints as 2.0270105e+07. */}}
{{- define "rlstore.text" }}{{ if kindIs "float64" . }}{{ toJson . }}{{ else if not (kindIs "invalid" .) }}{{ . }}{{ end }}{{ end }}

{{/*
A value, list or map in one line of YAML, with all numbers and booleans quoted. Helm guesses the types, but Kubernetes
wants strings in names, labels, variables and tolerations, except for the two fields below.
*/}}
{{- define "rlstore.strings" }}
  {{- if kindIs "map" . }}{
    {{- range $key, $value := . }}{{ toJson $key }}: {{ if has $key (list "optional" "tolerationSeconds") }}
      {{- toJson $value }}{{ else }}{{ include "rlstore.strings" $value }}{{ end }}, {{ end }}}
  {{- else if kindIs "slice" . }}[{{ range . }}{{ include "rlstore.strings" . }}, {{ end }}]
  {{- else if kindIs "invalid" . }}null
  {{- else }}{{ include "rlstore.text" . | toJson }}
  {{- end }}
{{- end }}

{{- define "rlstore.image" -}}
{{ include "rlstore.text" .Values.image.repository }}:{{ include "rlstore.text" .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* It takes a value's name and the value. A number without a unit would keep a pod from starting. */}}
{{- define "rlstore.duration" }}
  {{- $text := include "rlstore.text" (last .) }}
  {{- if not (or (regexMatch "^([0-9.]+[a-zµ]+)*$" $text) (and (eq $text "0") (eq (first .) "fsyncInterval")) (and (eq $text "off") (hasPrefix "backup." (first .)))) }}
    {{- fail (printf "%s is %q; use a duration with a unit, such as 100ms, 5m or 24h" (first .) $text) }}
  {{- end }}
  {{- $text }}
{{- end }}

{{- define "rlstore.name" -}}
{{ if contains "rlstore" .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-rlstore{{ end }}
{{- end }}

{{- define "rlstore.labels" -}}
{app.kubernetes.io/name: rlstore, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{- define "rlstore.metadata" -}}
namespace: {{ quote .Release.Namespace }}
  labels: {{ include "rlstore.labels" . }}
{{- end }}

{{/* A company's CA may sign only full names in its domain. */}}
{{- define "rlstore.needsFullNames" }}{{ if contains "." (include "rlstore.text" .Values.tls.clusterName) }}true{{ end }}{{ end }}

{{/* The name of the API, and the domain of the pods. */}}
{{- define "rlstore.host" }}{{ include "rlstore.name" . }}.{{ .Release.Namespace }}.svc{{ if include "rlstore.needsFullNames" . }}.{{ .Values.clusterDomain }}{{ end }}{{ end }}
{{- define "rlstore.domain" }}{{ include "rlstore.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}{{ end }}

{{/* It keeps apart clusters that share a CA. */}}
{{- define "rlstore.cluster" }}{{ include "rlstore.text" .Values.tls.clusterName | default (print (include "rlstore.name" .) "-" .Release.Namespace) }}{{ end }}

{{- define "rlstore.tlsSecret" -}}
{{- if .Values.tls.certManager }}{{ include "rlstore.name" . }}-tls
{{- else }}{{ required "the nodes need certificates; set tls.certManager=true or tls.secret" .Values.tls.secret | include "rlstore.text" }}
{{- end }}
{{- end }}

{{/* The parentheses allow for --reuse-values from a release that had no edge. */}}
{{- define "rlstore.hasNodes" }}{{ if not (and (.Values.edge).enabled (.Values.edge).endpoints) }}true{{ end }}{{ end }}

{{/* The nodes' selectors must not match these. */}}
{{- define "rlstore.edgeLabels" -}}
{app.kubernetes.io/name: rlstore-edge, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{- define "rlstore.edgeMetadata" -}}
name: {{ include "rlstore.name" . }}-edge
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "rlstore.edgeLabels" . }}
{{- end }}

{{- define "rlstore.settingsLabels" -}}
{app.kubernetes.io/name: rlstore-settings, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{/* What the job in settings.yaml gives to 'rlstore cluster set', as JSON. Without pods, nobody would answer it. */}}
{{- define "rlstore.settings" }}
{{- $settings := dict }}
{{- with .Values.replicationFactor }}
  {{- $factor := toString . }}
  {{- if not (has $factor (list "all" "3" "5")) }}{{ fail (printf "replicationFactor is %q; use all, 3 or 5" $factor) }}{{ end }}
  {{- $_ := set $settings "replication-factor" $factor }}
{{- end }}
{{- /* YAML reads off as false. */}}
{{- if has (toString .Values.autoRepair) (list "off" "false" "0") }}
  {{- $_ := set $settings "auto-repair" "off" }}
{{- else if .Values.autoRepair }}
  {{- $_ := set $settings "auto-repair" (include "rlstore.duration" (list "autoRepair" .Values.autoRepair)) }}
{{- end }}
{{- if and $settings (include "rlstore.hasNodes" .) (int .Values.replicas) }}{{ toJson $settings }}{{ end }}
{{- end }}

{{/* What shrink-policy.yaml must know about the StatefulSet's past, as JSON. A generation forces only one change. */}}
{{- define "rlstore.shrinkAnnotations" }}
{{- $annotations := dict }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "rlstore.name" .) }}
  {{- if eq (int $.Values.forceRevision) $.Release.Revision }}
    {{- $_ := set $annotations "rlstore/forced-generation" (toString (int .metadata.generation)) }}
  {{- end }}
{{- end }}
{{- toJson $annotations }}
{{- end }}
