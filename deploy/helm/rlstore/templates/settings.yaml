{{- /* The replication factor belongs to the cluster, not to a node, so a job sets it once the nodes serve. */ -}}
{{- if and .Values.replicationFactor (include "rlstore.hasNodes" .) }}
{{- $factor := toString .Values.replicationFactor }}
{{- if not (has $factor (list "all" "3" "5")) }}{{ fail (printf "replicationFactor is %q; use all, 3 or 5" $factor) }}{{ end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "rlstore.name" . }}-settings
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rlstore.settingsLabels" . }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  template:
    metadata:
      labels: {{ include "rlstore.settingsLabels" . }}
    spec:
      restartPolicy: Never # the job retries with new pods, whose logs stay
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: rlstore
          image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
          args:
            - cluster
            - set
            - replication-factor
            - {{ quote $factor }}
            - --timeout=2m
            - --endpoints={{ ternary "http" "https" .Values.insecure }}://{{ include "rlstore.host" . }}:8101
            {{- if not .Values.insecure }}
            - --tls-ca=/certs/ca.crt
            - --token-file=/root-token/token
            {{- end }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      {{- if not .Values.insecure }}
          volumeMounts:
            - {name: certs, mountPath: /certs, readOnly: true}
            - {name: root-token, mountPath: /root-token, readOnly: true}
      volumes:
        - {name: certs, secret: {secretName: {{ include "rlstore.tlsSecret" . }}, items: [{key: ca.crt, path: ca.crt}]}}
        - {name: root-token, secret: {secretName: {{ .Values.rootTokenSecret }}}}
      {{- end }}
{{- end }}
