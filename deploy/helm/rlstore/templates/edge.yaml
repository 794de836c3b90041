{{- if (.Values.edge).enabled }}
{{- $edge := .Values.edge }}
{{- $secure := not .Values.insecure }}
{{- $scheme := ternary "HTTPS" "HTTP" $secure }}
{{- $endpoints := $edge.endpoints | default (list (printf "%s://%s:8101" (lower $scheme) (include "rlstore.host" .))) }}
{{- $caSecret := $edge.caSecret }}
{{- if and $secure (not $caSecret) (include "rlstore.hasNodes" .) }}{{ $caSecret = include "rlstore.tlsSecret" . }}{{ end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{ include "rlstore.edgeMetadata" . }}
spec:
  replicas: {{ required "the edge's default values are missing; upgrade with --reset-then-reuse-values" $edge.replicas }}
  selector:
    matchLabels: {{ include "rlstore.edgeLabels" . }}
  template:
    metadata:
      labels: {{ include "rlstore.edgeLabels" . }}
      annotations: {{ include "rlstore.strings" .Values.podAnnotations }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ include "rlstore.strings" .Values.image.pullSecrets }}
      nodeSelector: {{ include "rlstore.strings" .Values.nodeSelector }}
      tolerations: {{ include "rlstore.strings" .Values.tolerations }}
      priorityClassName: {{ include "rlstore.strings" .Values.priorityClassName }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ include "rlstore.edgeLabels" . }}
      containers:
        - name: edge
          image: {{ include "rlstore.image" . }}
          args:
            - edge
            - {{ print "--endpoints=" (join "," $endpoints) | quote }}
            {{- if $edge.onlyEndpoints }}
            - --only-endpoints
            {{- end }}
            {{- with $edge.failOpen }}
            - {{ print "--fail-open=" (join "," .) | quote }}
            {{- end }}
            - --http-addr=:8201
            {{- if $edge.redis }}
            - --redis-addr=:6379
            {{- end }}
            {{- if $secure }}
            - --token-file=/token/token
            - --caller-token-file=/caller-token/token
            - --certs-dir=/certs
            {{- if $caSecret }}
            - --tls-ca=/ca/ca.crt
            {{- end }}
            {{- else }}
            - --insecure
            {{- end }}
          env: {{ include "rlstore.strings" $edge.env }}
          ports:
            - {name: api, containerPort: 8201}
          livenessProbe:
            httpGet: {path: /livez, port: api, scheme: {{ $scheme }}}
            timeoutSeconds: 5
          readinessProbe: # an edge stays ready without the cluster, because leases and on_unavailable then decide
            httpGet: {path: "/readyz{{ if $edge.failOpen }}?outage=ok{{ end }}", port: api, scheme: {{ $scheme }}}
            periodSeconds: 3
            timeoutSeconds: 2
          {{- if semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
          lifecycle: # the Service still sends new connections for a moment after the pod is deleted
            preStop: {sleep: {seconds: 5}}
          {{- end }}
          resources: {{ toJson $edge.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      {{- if $secure }}
          volumeMounts:
            - {name: token, mountPath: /token, readOnly: true}
            - {name: caller-token, mountPath: /caller-token, readOnly: true}
            - {name: certs, mountPath: /certs, readOnly: true}
            {{- if $caSecret }}
            - {name: ca, mountPath: /ca, readOnly: true}
            {{- end }}
      volumes:
        - {name: token, secret: {secretName: {{ include "rlstore.strings" $edge.tokenSecret }}}}
        - {name: caller-token, secret: {secretName: {{ include "rlstore.strings" $edge.callerTokenSecret }}}}
        - {name: certs, secret: {secretName: {{ include "rlstore.strings" $edge.tlsSecret }}}}
        {{- if $caSecret }}
        # Only the CA, because the secret may also have the nodes' key.
        - {name: ca, secret: {secretName: {{ include "rlstore.strings" $caSecret }}, items: [{key: ca.crt, path: ca.crt}]}}
        {{- end }}
      {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{ include "rlstore.edgeMetadata" . }}
spec:
  selector: {{ include "rlstore.edgeLabels" . }}
  ports:
    - {name: api, port: 8201}
    {{- if $edge.redis }}
    - {name: tcp-redis, port: 6379}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{ include "rlstore.edgeMetadata" . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "rlstore.edgeLabels" . }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{ include "rlstore.edgeMetadata" . }}
spec:
  podSelector:
    matchLabels: {{ include "rlstore.edgeLabels" . }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 8201}{{ if $edge.redis }}, {port: 6379}{{ end }}]
      from: {{ include "rlstore.strings" .Values.networkPolicy.clients }}
{{- end }}
{{- end }}
