{{- /*
A removed node is never ready. So a ready pod is still in the cluster, and may be part of a shard's majority. Fewer
replicas must not delete such a pod. Zero are allowed, because that is how to stop the whole cluster.

upgrade-check.yaml and rollback-check.yaml cover Helm. This policy makes the API server refuse it, so it also covers
kubectl scale, Argo CD, and a rollback to a revision that has no hook.

Creating a policy takes rights for the whole Kubernetes cluster, so a release gets one only if it asks for it.
*/ -}}
{{- $name := include "rlstore.name" . }}
{{- if and (include "rlstore.hasNodes" .) .Values.shrinkPolicy }}
{{- if semverCompare "<1.30-0" .Capabilities.KubeVersion.Version }}
  {{- fail "shrinkPolicy needs Kubernetes 1.30 or later; turn it off" }}
{{- end }}
{{- $policy := printf "%s.%s.shrink" $name .Release.Namespace }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
  labels: {{ include "rlstore.labels" . }}
spec:
  paramKind: {apiVersion: v1, kind: Pod} # it runs once for each pod, which it gets as params
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [{{ $name }}]
        operations: [UPDATE]
  matchConditions:
    - name: is-a-node
      expression: params.metadata.name.matches('^{{ $name }}-[0-9]+$')
    - name: is-ready
      expression: params.?status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
    - name: is-not-forced
      expression: >-
        object.metadata.?annotations[?'rlstore/forced-generation'].orValue('') !=
        string(oldObject.metadata.?generation.orValue(0))
  variables:
    - {name: before, expression: "oldObject.spec.?replicas.orValue(0)"}
    - {name: after, expression: "object.spec.?replicas.orValue(0)"}
    - {name: index, expression: "int(params.metadata.name.substring({{ add1 (len $name) }}))"}
  validations:
    - expression: variables.after == 0 || variables.index < variables.after || variables.index >= variables.before
      messageExpression: >-
        'no pod was deleted, because replicas would go from %d to %d, and %s is still in the cluster. '.format(
        [variables.before, variables.after, params.metadata.name]) +
        "To shrink, drain the last node, run 'rlstore cluster remove {{ $name }}-%d', do the same for any others that would go, ".format(
        [variables.before - 1]) +
        'wait until they are no longer ready, and try again. ' +
        'If this was helm rollback, it may have changed other objects; to undo that, roll back to the revision that you had'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
  labels: {{ include "rlstore.labels" . }}
spec:
  policyName: {{ $policy }}
  paramRef: {namespace: {{ quote .Release.Namespace }}, selector: {}, parameterNotFoundAction: Allow}
  validationActions: [Deny]
{{- end }}
