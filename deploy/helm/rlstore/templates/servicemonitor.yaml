{{- if and .Values.serviceMonitor.enabled (include "rlstore.hasNodes" .) }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "rlstore.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "rlstore.strings" .Values.serviceMonitor.labels }}
spec:
  selector:
    matchLabels: {{ include "rlstore.labels" . }}
  endpoints:
    - port: node-api
      {{- if not .Values.insecure }}
      scheme: https
      authorization:
        credentials: {name: {{ include "rlstore.strings" .Values.serviceMonitor.tokenSecret }}, key: token}
      tlsConfig:
        serverName: {{ include "rlstore.host" . }}
        ca:
          secret: {name: {{ include "rlstore.tlsSecret" . | quote }}, key: ca.crt}
      {{- end }}
{{- end }}
{{- if and .Values.serviceMonitor.enabled (.Values.edge).enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "rlstore.name" . }}-edge
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "rlstore.strings" .Values.serviceMonitor.labels }}
spec:
  selector:
    matchLabels: {{ include "rlstore.edgeLabels" . }}
  endpoints:
    - port: api
      {{- if not .Values.insecure }}
      scheme: https
      authorization: # an edge accepts no other token
        credentials: {name: {{ include "rlstore.strings" .Values.edge.callerTokenSecret }}, key: {{ .Values.serviceMonitor.edgeTokenKey | default "token" | quote }}}
      tlsConfig:
        serverName: {{ .Values.serviceMonitor.edgeServerName | default (printf "%s-edge.%s.svc" (include "rlstore.name" .) .Release.Namespace) | quote }}
        ca: # the certificate itself, because the secret need not have its CA
          secret: {name: {{ include "rlstore.strings" .Values.edge.tlsSecret }}, key: tls.crt}
      {{- end }}
{{- end }}
