{{- if include "rlstore.hasNodes" . }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "rlstore.name" . }}
  {{ include "rlstore.metadata" . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "rlstore.labels" . }}
{{- end }}
