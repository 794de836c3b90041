{{- if include "rlstore.hasNodes" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rlstore.name" . }}
  {{ include "rlstore.metadata" . }}
spec:
  selector: {{ include "rlstore.labels" . }}
  publishNotReadyAddresses: {{ .Values.service.publishNotReadyAddresses }}
  ports:
    - {name: api, port: 8101}
    {{- if .Values.redis }}
    - {name: tcp-redis, port: 6379}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rlstore.name" . }}-nodes
  {{ include "rlstore.metadata" . }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must find each other before they can be ready
  selector: {{ include "rlstore.labels" . }}
  ports:
    - {name: node-api, port: 8101}
    - {name: raft, port: 9101}
{{- end }}
