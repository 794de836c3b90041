{{- /*
Some settings belong to the cluster, not to a node, so a job sets them once the nodes serve. The image has no shell, so
each setting has its own container.
*/ -}}
{{- if include "rlstore.settings" . }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "rlstore.name" . }}-settings
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "rlstore.settingsLabels" . }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  template:
    metadata:
      labels: {{ include "rlstore.settingsLabels" . }}
      annotations: {{ include "rlstore.strings" .Values.podAnnotations }}
    spec:
      restartPolicy: Never # the job retries with new pods, whose logs stay
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ include "rlstore.strings" .Values.image.pullSecrets }}
      nodeSelector: {{ include "rlstore.strings" .Values.nodeSelector }}
      tolerations: {{ include "rlstore.strings" .Values.tolerations }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        {{- range $setting, $value := include "rlstore.settings" . | fromJson }}
        - name: {{ $setting }}
          image: {{ include "rlstore.image" $ }}
          args:
            - cluster
            - set
            - {{ $setting }}
            - {{ quote $value }}
            - --timeout=2m
            - --endpoints={{ ternary "http" "https" $.Values.insecure }}://{{ include "rlstore.host" $ }}:8101
            {{- if not $.Values.insecure }}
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
          {{- if not $.Values.insecure }}
          volumeMounts:
            - {name: certs, mountPath: /certs, readOnly: true}
            - {name: root-token, mountPath: /root-token, readOnly: true}
          {{- end }}
        {{- end }}
      {{- if not .Values.insecure }}
      volumes:
        - {name: certs, secret: {secretName: {{ include "rlstore.tlsSecret" . | quote }}, items: [{key: ca.crt, path: ca.crt}]}}
        - {name: root-token, secret: {secretName: {{ include "rlstore.strings" .Values.rootTokenSecret }}}}
      {{- end }}
{{- end }}
