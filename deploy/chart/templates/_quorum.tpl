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

{{- /* Rejects a scale-down that the running members cannot carry out. */}}
{{- define "zooid.checkScaleDown" -}}
{{- $name := include "zooid.name" . }}
{{- $members := int .Values.replicaCount }}
{{- $had := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int }}
{{- if and $members (lt $members $had) }}
{{- $serves := false }}
{{- $down := list }}
{{- range $number := until $had }}
{{- $pod := printf "%s-%d" $name $number }}
{{- if include "zooid.isReady" (list $ $number) }}
{{- $serves = true }}
{{- range (lookup "v1" "Pod" $.Release.Namespace $pod).spec.containers }}
{{- $readsApi := and (include "zooid.readsApi" $) (toJson .env | contains "ZOOID_SERVICE_ACCOUNT_DIR") }}
{{- if and (eq .name "zooid") (not $readsApi) }}
{{- fail (printf "replicaCount: %s cannot remove members, which needs kubernetesApi.enabled: enable it in a separate upgrade first. Or run `kubectl exec %s-%d -- zooid leave` for each surplus pod, then `kubectl scale statefulset %s --replicas=%d`, and upgrade again" $pod $name (sub $had 1) $name $members) }}
{{- end }}
{{- end }}
{{- else if lt $number $members }}
{{- $down = append $down $pod }}
{{- end }}
{{- end }}
{{- if and $serves (ge (mul (len $down) 2) $members) }}
{{- fail (printf "replicaCount: %d would lose the quorum, because these pods are not ready: %s. Repair them first" $members (join ", " $down)) }}
{{- end }}
{{- end }}
{{- end }}
