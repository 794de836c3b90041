{{- if and .Values.serviceMonitor.enabled (include "rlstore.hasNodes" .) }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "rlstore.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{ toJson .Values.serviceMonitor.labels }}
spec:
  selector:
    matchLabels: {{ include "rlstore.labels" . }}
  endpoints:
    - port: node-api
      {{- if not .Values.insecure }}
      scheme: https
      authorization:
        credentials: {name: {{ .Values.serviceMonitor.tokenSecret }}, key: token}
      tlsConfig:
        serverName: {{ include "rlstore.host" . }}
        ca:
          secret: {name: {{ include "rlstore.tlsSecret" . }}, key: ca.crt}
      {{- end }}
{{- end }}
