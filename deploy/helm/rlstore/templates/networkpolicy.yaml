{{- if and .Values.networkPolicy.enabled (include "rlstore.hasNodes" .) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "rlstore.name" . }}
  {{ include "rlstore.metadata" . }}
spec:
  podSelector:
    matchLabels: {{ include "rlstore.labels" . }}
  policyTypes: [Ingress] # nodes may connect to anything, such as S3 or a webhook's receiver
  ingress:
    - ports: [{port: 8101}, {port: 9101}]
      from:
        - podSelector:
            matchLabels: {{ include "rlstore.labels" . }}
    {{- if include "rlstore.settings" . }}
    - ports: [{port: 8101}]
      from:
        - podSelector:
            matchLabels: {{ include "rlstore.settingsLabels" . }}
    {{- end }}
    {{- if (.Values.edge).enabled }}
    - ports: [{port: 8101}]
      from:
        - podSelector:
            matchLabels: {{ include "rlstore.edgeLabels" . }}
    {{- end }}
    - ports: [{port: 8101}{{ if .Values.redis }}, {port: 6379}{{ end }}]
      from: {{ include "rlstore.strings" .Values.networkPolicy.clients }}
{{- end }}
