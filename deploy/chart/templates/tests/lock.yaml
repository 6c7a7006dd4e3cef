{{- /* A lock held through the first member cannot be acquired through the last one until it is released. */}}
{{- $tls := .Values.tls.clients }}
{{- $port := ternary 2281 2181 $tls.only }}
{{- $path := printf "/%s-test-lock" (include "zooid.name" .) }}
{{- $secrets := omit (include "zooid.secrets" . | fromYaml) "tls/members" }}
{{- $access := list }}
{{- if $tls.only }}
{{- $access = list "--tls-ca=/tls/clients/ca.crt" (printf "--cert=/tls/clients/%s" $tls.file) }}
{{- end }}
{{- if .Values.sasl.clients }}
{{- $access = append $access (printf "-Djava.security.auth.login.config=/sasl/%s" .Values.sasl.file) }}
{{- end }}
{{- $lock := dict }}
{{- range $who, $member := dict "first" 0 "last" (sub .Values.replicaCount 1 | max 0) }}
{{- $server := printf "--server=%s-%d.%s:%d" (include "zooid.name" $) (int $member) (include "zooid.domain" $) $port }}
{{- $_ := set $lock $who (concat (list "zooid" "lock" $server) $access) }}
{{- end }}
{{- $second := concat $lock.last (list "--no-wait" "--conflict-exit-code=0" $path "--" "two-hold-the-lock-at-once") }}
{{- $containers := dict
  "lock-keeps-others-out" (concat $lock.first (list $path "--") $second)
  "lock-is-free-again" (concat $lock.last (list "--no-wait" $path "--" "zooid" "--version"))
}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "zooid.name" . }}-test
  labels: {{- include "zooid.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- include "zooid.pod" . | nindent 2 }}
  restartPolicy: Never
  {{- range $kind, $name := dict "initContainers" "lock-keeps-others-out" "containers" "lock-is-free-again" }}
  {{ $kind }}:
    - name: {{ $name }}
      {{- include "zooid.once" $ | nindent 6 }}
      command: {{- get $containers $name | toYaml | nindent 8 }}
      {{- with $secrets }}
      volumeMounts:
        {{- range $mount, $_ := . }}
        - {name: {{ $mount | replace "/" "-" }}, mountPath: /{{ $mount }}, readOnly: true}
        {{- end }}
      {{- end }}
  {{- end }}
  {{- with $secrets }}
  volumes:
    {{- range $mount, $secret := . }}
    - name: {{ $mount | replace "/" "-" }}
      secret: {secretName: {{ $secret }}, defaultMode: 0440}
    {{- end }}
  {{- end }}
