{{- /*
Kubernetes restarts the pods from the last to the first. With podManagementPolicy: Parallel, it does so even while an
earlier pod is down (kubernetes/kubernetes#96218), which can take away the majority. That policy can't be changed in
an existing StatefulSet, and no pod could start without it, so the chart refuses such an upgrade.

The last pod may be down, because it is replaced first. And if no pod is ready, there is no majority to lose.
*/ -}}
{{- $name := include "rlstore.name" . }}
{{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and $current (not (include "rlstore.hasNodes" .)) }}
  {{- fail "nothing was changed, because edge.endpoints would remove the nodes of this release. Install the edges as another release" }}
{{- end }}
{{- if and $current (ne (int .Values.forceRevision) .Release.Revision) }}
  {{- $kept := int (min $current.spec.replicas .Values.replicas) }}
  {{- /* Whatever the values say about the factor, because 'rlstore cluster set' changes it, too. See shrink-policy.yaml. */}}
  {{- $members := list }}
  {{- range $i := untilStep $kept (int $current.spec.replicas) 1 }}
    {{- $podName := printf "%s-%d" $name $i }}
    {{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace $podName) }}
      {{- if and (eq .type "Ready") (eq .status "True") }}{{ $members = prepend $members $podName }}{{ end }}
    {{- end }}
  {{- end }}
  {{- if and $members $kept }}
    {{- fail (printf "nothing was changed, because replicas would go from %d to %d, and these pods are still in the cluster: %s. To keep them, add --reuse-values --set replicas=%[1]d. To shrink, drain %[4]s, run 'rlstore cluster remove %[4]s', do the same for any others, wait until they are no longer ready, and try again. To delete them anyway, which can make takes fail, add --set forceRevision=%[5]d" (int $current.spec.replicas) $kept (join ", " $members) (first $members) .Release.Revision) }}
  {{- end }}
  {{- $down := list }}
  {{- $anyReady := false }}
  {{- range $i := until $kept }}
    {{- $podName := printf "%s-%d" $name $i }}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace $podName }}
    {{- $ready := false }}
    {{- range dig "status" "conditions" list $pod }}
      {{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) }}{{ $ready = true }}{{ end }}
    {{- end }}
    {{- if $ready }}{{ $anyReady = true }}{{ else if lt (add1 $i) $kept }}{{ $down = append $down $podName }}{{ end }}
  {{- end }}
  {{- if and $anyReady $down }}
    {{- fail (printf "nothing was changed, because these pods are not ready: %s. Restarting another one could stop the cluster. Wait until they are ready, or accept that with --set forceRevision=%d" (join ", " $down) .Release.Revision) }}
  {{- end }}
{{- end }}
