{{- /*
This refuses a helm rollback that would lower replicas. Such changes must use helm upgrade, where upgrade-check.yaml can
look at the pods. A rollback renders no template, and only runs the hooks of the old revision.

So each revision has an empty Secret, a marker, for each pod but the first. Its pre-rollback hook creates the marker of the
first pod that it doesn't have, with another type. That fails if the marker exists, before Helm changes anything. A job
could ask the nodes instead, but would block a rollback whenever it can't run or they can't answer.

Markers are Secrets because Helm already needs the rights for those. Helm's error is the only text that the user sees. It
has the name, and with server-side apply also the type, so both give the steps. Old revisions keep their hooks, so
never change the name.
*/ -}}
{{- define "rlstore.markerName" }}{{ . }}.run-cluster-remove-and-helm-upgrade-before-you-roll-back{{ end }}

{{- /* Only a real API server lists kinds. The output of helm template may go to kubectl, which would apply the hook. */}}
{{- if and (include "rlstore.hasNodes" .) (.Capabilities.APIVersions.Has "apps/v1/StatefulSet") }}
{{- $name := include "rlstore.name" . }}
{{- $replicas := int .Values.replicas }}
{{- $firstGone := printf "%s-%d" $name $replicas }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "rlstore.markerName" $firstGone }}
  {{ include "rlstore.metadata" . }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: hook-succeeded # the default would delete the marker first
type: >-
  no pod was deleted, because replicas would go down to {{ $replicas }}, and {{ $firstGone }} may still be in the cluster.
  Helm refuses upgrades until you run 'kubectl delete secret -n {{ .Release.Namespace }} -l owner=helm,name={{ .Release.Name }},status=pending-rollback'.
  To shrink, run 'rlstore node drain' and then 'rlstore cluster remove' for each pod from the last down to {{ $firstGone }}, wait until they are no longer ready,
  and run helm upgrade with --reuse-values --set replicas={{ $replicas }}. Then you can roll back

{{- /* Helm forgets the markers of an upgrade that has failed, and they would refuse harmless rollbacks. This deletes them. */}}
{{- $found := true }}
{{- range $i := untilStep (int (max $replicas 1)) 1000 1 }}
{{- $stale := include "rlstore.markerName" (printf "%s-%d" $name $i) }}
{{- if $found }}{{ $found = lookup "v1" "Secret" $.Release.Namespace $stale }}{{ end }}
{{- if $found }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $stale }}
  {{ include "rlstore.metadata" $ }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- end }}

{{- /* The policy needs no markers, and also allows a rollback once the pods have been removed from the cluster. */}}
{{- if not .Values.shrinkPolicy }}
{{- range $i := untilStep 1 $replicas 1 }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "rlstore.markerName" (printf "%s-%d" $name $i) }}
  {{ include "rlstore.metadata" $ }}
{{- end }}
{{- end }}
{{- end }}
