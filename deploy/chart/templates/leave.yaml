{{- /* On scale-down, members leave the membership before their pods stop. A second pod on the same node requests
this by writing a file to the member's volume, or to a ready member's volume if the member is down. */}}
{{- $name := include "zooid.name" . }}
{{- $volumes := include "zooid.volumes" . | fromYaml }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $members := int .Values.replicaCount }}
{{- $had := $members }}
{{- if $running }}
{{- $had = int $running.spec.replicas }}
{{- end }}
{{- $shared := and .Values.persistence.enabled (not (has "ReadWriteOncePod" .Values.persistence.accessModes)) }}
{{- if and (lt $members $had) (not $shared) }}
{{- fail (printf "replicaCount: the chart cannot remove members whose volumes a second pod cannot mount: for each, starting with the last, run `kubectl exec %s-%d -- zooid leave`, or `zooid leave --id ID` in a ready pod if it is down; then `kubectl scale statefulset %s --replicas=%d`, and upgrade again" $name (sub $had 1) $name $members) }}
{{- end }}
{{- $ready := list }}
{{- $down := list }}
{{- if lt $members $had }}
{{- range $number := until $had }}
{{- if include "zooid.isReady" (list $ $number) }}
{{- $ready = append $ready $number }}
{{- else if lt $number $members }}
{{- $down = append $down (printf "%s-%d" $name $number) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $ready (ge (mul (len $down) 2) $members) }}
{{- fail (printf "replicaCount: %d would lose the quorum, because these pods are not ready: %s. Repair them first" $members (join ", " $down)) }}
{{- end }}
{{- range $number := untilStep (sub $had 1 | int) (sub $members 1 | int) -1 }}
{{- $agent := $number }}
{{- $weight := sub 0 $number }}
{{- if and $ready (not (has $number $ready)) }}
{{- $agent = first $ready }}
{{- $weight = sub $weight $had }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-leave-{{ $number }}
  labels: {{- include "zooid.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    # Members that are down go first, because the others may be needed for the quorum. Then the highest ordinal.
    helm.sh/hook-weight: {{ $weight | quote }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  activeDeadlineSeconds: 240
  template:
    metadata:
      labels: {{- include "zooid.selector" $ | nindent 8 }}
    spec:
      {{- include "zooid.pod" $ | nindent 6 }}
      restartPolicy: Never
      {{- with $.Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "zooid.members" $ | nindent 18 }}
                  statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $agent }}
      containers:
        - name: leave
          {{- include "zooid.once" $ | nindent 10 }}
          command: [zooid, leave, --data-dir={{ $volumes.dataDir }}, --timeout=60]
          {{- if ne $agent $number }}
          args: [--id={{ add $number $volumes.firstId }}]
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /data}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: {{ $volumes.data }}-{{ $name }}-{{ $agent }}}
{{- end }}
