{{- /* The API server adds defaults to the pod template, so only a checksum tells whether an upgrade changes it. */}}
{{- define "zooid.memberChecksum" -}}
{{ include "zooid.member" . | fromYaml | toJson | sha256sum }}
{{- end }}

{{- /* Renders "true" if a member's pod is ready and not terminating. Takes the root context and the ordinal. */}}
{{- define "zooid.isReady" -}}
{{- $root := first . }}
{{- $pod := lookup "v1" "Pod" $root.Release.Namespace (printf "%s-%d" (include "zooid.name" $root) (last .)) }}
{{- range dig "status" "conditions" list $pod }}
{{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) }}true{{ end }}
{{- end }}
{{- end }}

{{- /* Rejects an upgrade that would take the quorum from a degraded ensemble. A rollout ignores the disruption budget.
Before it stops a pod, it waits for the higher ordinals to be ready, but not for the lower ones. */}}
{{- define "zooid.checkQuorum" -}}
{{- $name := include "zooid.name" . }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $restarts := ne (dig "metadata" "annotations" "checksum/template" "" $running) (include "zooid.memberChecksum" .) }}
{{- if and $running $restarts (ne (int .Values.allowDowntimeInRevision) .Release.Revision) }}
{{- $voters := min $running.spec.replicas .Values.replicaCount | int }}
{{- $spare := div (sub $voters 1) 2 | int }}
{{- $down := list }}
{{- range $number := until $voters }}
{{- $pod := printf "%s-%d" $name $number }}
{{- if not (include "zooid.isReady" (list $ $number)) }}
{{- $down = append $down $pod }}
{{- else if and $down (ge (len $down) $spare) }}
{{- fail (printf "restarting %s would lose the quorum, because these pods are not ready: %s. Repair them first, or accept the outage with `--set allowDowntimeInRevision=%d`" $pod (join ", " $down) $.Release.Revision) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
