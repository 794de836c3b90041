{{- if include "rlstore.hasNodes" . }}
{{- $name := include "rlstore.name" . }}
{{- $domain := include "rlstore.domain" . }}
{{- if eq (int .Values.replicas) 2 }}{{ fail "two replicas can't survive the loss of one; use three" }}{{ end }}
{{- $scheme := ternary "HTTP" "HTTPS" .Values.insecure }}
{{- $backup := .Values.backup | default dict }}{{/* --reuse-values from an older chart has none */}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "rlstore.name" . }}
  {{ include "rlstore.metadata" . }}
  annotations: {{ include "rlstore.shrinkAnnotations" . }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel # no pod is ready without the others; see upgrade-check.yaml
  minReadySeconds: 10
  selector:
    matchLabels: {{ include "rlstore.labels" . }}
  template:
    metadata:
      labels: {{ include "rlstore.labels" . }}
      annotations: {{ include "rlstore.strings" .Values.podAnnotations }}
    spec:
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ include "rlstore.strings" . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 40
      imagePullSecrets: {{ include "rlstore.strings" .Values.image.pullSecrets }}
      nodeSelector: {{ include "rlstore.strings" .Values.nodeSelector }}
      tolerations: {{ include "rlstore.strings" .Values.tolerations }}
      priorityClassName: {{ include "rlstore.strings" .Values.priorityClassName }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- if .Values.antiAffinity }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ include "rlstore.labels" . }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ include "rlstore.labels" . }}
      containers:
        - name: rlstore
          image: {{ include "rlstore.image" . }}
          args:
            - serve
            - --node-id=$(POD)
            - --data-dir={{ .Values.storage.directory }}
            - --http-addr=:8101
            - --raft-addr=:9101
            {{- if .Values.redis }}
            - --redis-addr=:6379
            {{- end }}
            - --http-advertise=$(POD).{{ $domain }}:8101
            - --raft-advertise=$(POD).{{ $domain }}:9101
            - --bootstrap-expect={{ .Values.replicas }}
            - --join={{ range $i := until (int .Values.replicas) }}{{ if $i }},{{ end }}{{ $name }}-{{ $i }}.{{ $domain }}:9101{{ end }}
            {{- if gt (int .Values.shards) 16 }}{{ fail "shards can be at most 16; for more, run 'rlstore cluster split' later" }}{{ end }}
            {{- with .Values.shards }}
            - --shards={{ . }}
            {{- end }}
            {{- with .Values.fsyncInterval }}
            - --fsync-interval={{ include "rlstore.duration" (list "fsyncInterval" .) }}
            {{- end }}
            {{- if $backup.to }}
            - {{ print "--backup-to=" $backup.to | quote }}
            {{- with include "rlstore.duration" (list "backup.interval" $backup.interval) }}
            - --backup-interval={{ . }}
            {{- end }}
            {{- with include "rlstore.duration" (list "backup.keep" $backup.keep) }}
            - --backup-keep={{ . }}
            {{- end }}
            {{- end }}
            - --log-format=json
            {{- if .Values.insecure }}
            - --insecure
            {{- else }}
            - --cluster-name={{ include "rlstore.cluster" . }}
            - --certs-dir=/certs
            - --root-token-file=/root-token/token
            {{- end }}
            {{- with .Values.webhookSecret }}
            - --webhook-secret-file=/webhook/secret
            {{- end }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - name: RLSTORE_ZONE # not a flag, because older images would refuse that
              valueFrom:
                fieldRef:
                  fieldPath: {{ .Values.zoneField | default "metadata.labels['topology.kubernetes.io/zone']" | quote }}
            {{- if not .Values.insecure }}
            # These are for kubectl exec.
            - {name: RLSTORE_ENDPOINTS, value: "https://$(POD).{{ $domain }}:8101"}
            - {name: RLSTORE_TLS_CA, value: /certs/ca.crt}
            - {name: RLSTORE_TOKEN_FILE, value: /root-token/token}
            {{- end }}
            {{- range .Values.env }}
            - {{ include "rlstore.strings" . }}
            {{- end }}
          {{- with $backup.existingSecret }}
          envFrom: [{secretRef: {name: {{ include "rlstore.strings" . }}}}]
          {{- end }}
          ports:
            - {name: api, containerPort: 8101}
            - {name: raft, containerPort: 9101}
          startupProbe: # a node reads its snapshots before it responds
            httpGet: {path: /livez, port: api, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: api, scheme: {{ $scheme }}}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: api, scheme: {{ $scheme }}}
            periodSeconds: 3
            timeoutSeconds: 2
          {{- if semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
          lifecycle: # the Service still sends new connections for a moment after the pod is deleted
            preStop: {sleep: {seconds: 5}}
          {{- end }}
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
      {{- with .Values.webhookSecret }}
            - {name: webhook, mountPath: /webhook, readOnly: true}
      {{- end }}
      {{- if not .Values.insecure }}
            - {name: certs, mountPath: /certs, readOnly: true}
            - {name: root-token, mountPath: /root-token, readOnly: true}
      volumes:
        - {name: certs, secret: {secretName: {{ include "rlstore.tlsSecret" . | quote }}}}
        - {name: root-token, secret: {secretName: {{ include "rlstore.strings" .Values.rootTokenSecret }}}}
      {{- else if .Values.webhookSecret }}
      volumes:
      {{- end }}
      {{- with .Values.webhookSecret }}
        - {name: webhook, secret: {secretName: {{ include "rlstore.strings" . }}}}
      {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ include "rlstore.strings" . }}
        {{- end }}
        resources: {requests: {storage: {{ include "rlstore.strings" .Values.storage.size }}}}
{{- end }}
