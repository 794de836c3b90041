{{- if and .Values.tls.certManager (include "rlstore.hasNodes" .) }}
{{- $name := include "rlstore.name" . }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "rlstore.name" . }}
  {{ include "rlstore.metadata" . }}
spec:
  secretName: {{ include "rlstore.tlsSecret" . | quote }}
  issuerRef: {{ .Values.tls.issuerRef | default (dict "name" (print $name "-ca")) | include "rlstore.strings" }}
  privateKey: {algorithm: ECDSA}
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - node.{{ include "rlstore.cluster" . }}
    - "*.{{ include "rlstore.domain" . }}"
    {{- if include "rlstore.needsFullNames" . }}
    - {{ include "rlstore.host" . }}
    {{- else }}
    - {{ $name }}
    - {{ include "rlstore.host" . }}
    - {{ include "rlstore.host" . }}.{{ .Values.clusterDomain }}
    {{- end }}
{{- if not .Values.tls.issuerRef }}
    - localhost # for a port-forward. Another issuer may refuse it, or be trusted for more than this cluster
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ include "rlstore.name" . }}-self-signed
  {{ include "rlstore.metadata" . }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "rlstore.name" . }}-ca
  {{ include "rlstore.metadata" . }}
spec:
  isCA: true
  commonName: rlstore CA
  secretName: {{ $name }}-ca
  duration: 87600h
  privateKey: {algorithm: ECDSA, rotationPolicy: Never} # clients keep trusting it after a renewal
  issuerRef: {name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ include "rlstore.name" . }}-ca
  {{ include "rlstore.metadata" . }}
spec:
  ca: {secretName: {{ $name }}-ca}
{{- end }}
{{- end }}
