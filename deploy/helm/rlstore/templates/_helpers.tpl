{{- define "rlstore.name" -}}
{{ if contains "rlstore" .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-rlstore{{ end }}
{{- end }}

{{- define "rlstore.labels" -}}
{app.kubernetes.io/name: rlstore, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{- define "rlstore.metadata" -}}
namespace: {{ .Release.Namespace }}
  labels: {{ include "rlstore.labels" . }}
{{- end }}

{{/* The name of the API, and the domain of the pods. */}}
{{- define "rlstore.host" }}{{ include "rlstore.name" . }}.{{ .Release.Namespace }}.svc{{ end }}
{{- define "rlstore.domain" }}{{ include "rlstore.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}{{ end }}

{{/* It keeps apart clusters that share a CA. */}}
{{- define "rlstore.cluster" }}{{ include "rlstore.name" . }}-{{ .Release.Namespace }}{{ end }}

{{- define "rlstore.tlsSecret" -}}
{{- if .Values.tls.certManager }}{{ include "rlstore.name" . }}-tls
{{- else }}{{ required "the nodes need certificates; set tls.certManager=true or tls.secret" .Values.tls.secret }}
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
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rlstore.edgeLabels" . }}
{{- end }}

{{- define "rlstore.settingsLabels" -}}
{app.kubernetes.io/name: rlstore-settings, app.kubernetes.io/instance: {{ quote .Release.Name }}}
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
