{{- /* The pod template of the members. */}}
{{- define "zooid.member" -}}
{{- $volumes := include "zooid.volumes" . | fromYaml }}
{{- $secrets := include "zooid.secrets" . | fromYaml }}
{{- $peers := printf "dns:%s" (include "zooid.domain" .) -}}
metadata:
  labels:
    {{- include "zooid.members" . | nindent 4 }}
    {{- with .Values.podLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  annotations:
    checksum/config: {{ list (include "zooid.zoo.cfg" .) .Values.backup.publicKeys | toJson | sha256sum }}
    {{- with .Values.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- include "zooid.pod" . | nindent 2 }}
  terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ . }}
  {{- end }}
  {{- range $field := list "nodeSelector" "tolerations" "affinity" }}
  {{- with get $.Values $field }}
  {{ $field }}: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  topologySpreadConstraints:
    {{- with .Values.topologySpreadConstraints }}
    {{- toYaml . | nindent 4 }}
    {{- else }}
    {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
    - topologyKey: {{ . }}
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "zooid.members" $ | nindent 10 }}
    {{- end }}
    {{- end }}
  {{- with .Values.initContainers }}
  initContainers: {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - name: zooid
      {{- include "zooid.container" . | nindent 6 }}
      command: [zooid, serve]
      args:
        - --peers={{ $peers }}
        - --first-members=$(MEMBERS)
        - --first-id={{ $volumes.firstId }}
        - --log={{ .Values.logLevel }}
      env:
        - name: ZOOCFGDIR
          value: /conf
        - name: MEMBERS
          valueFrom:
            configMapKeyRef: {name: {{ include "zooid.name" . }}, key: members}
        {{- if .Values.sasl.secretName }}
        # SERVER_JVMFLAGS is left to extraEnvVars.
        - name: JVMFLAGS
          value: -Djava.security.auth.login.config=/sasl/{{ .Values.sasl.file }}
        {{- end }}
        {{- if include "zooid.readsApi" . }}
        - name: ZOOID_SERVICE_ACCOUNT_DIR
          value: /var/run/secrets/zooid
        {{- end }}
        {{- with .Values.extraEnvVars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.backup.credentialsSecret }}
      envFrom:
        - secretRef: {name: {{ . }}}
      {{- end }}
      ports:
        {{- if not .Values.tls.clients.only }}
        - {name: client, containerPort: 2181}
        {{- end }}
        {{- if .Values.tls.clients.secretName }}
        - {name: client-tls, containerPort: 2281}
        {{- end }}
        - {name: quorum, containerPort: 2888}
        - {name: election, containerPort: 3888}
        - {name: http, containerPort: 8080}
      startupProbe:
        exec: {command: [zooid, live, --peers={{ $peers }}]}
        periodSeconds: 2
        timeoutSeconds: 5
        failureThreshold: {{ mul .Values.startupMinutes 30 }}
      livenessProbe:
        exec: {command: [zooid, live, --peers={{ $peers }}]}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        exec: {command: [zooid, ready]}
        periodSeconds: 5
        timeoutSeconds: 5
        failureThreshold: 2
      {{- if .Values.preStopSeconds }}
      lifecycle:
        preStop:
          sleep: {seconds: {{ .Values.preStopSeconds }}}
      {{- end }}
      {{- with .Values.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      volumeMounts:
        - {name: {{ $volumes.data }}, mountPath: /data}
        {{- if $volumes.hasLog }}
        - {name: {{ $volumes.log }}, mountPath: /log}
        {{- end }}
        - {name: conf, mountPath: /conf, readOnly: true}
        {{- range $path, $_ := $secrets }}
        - {name: {{ $path | replace "/" "-" }}, mountPath: /{{ $path }}, readOnly: true}
        {{- end }}
        {{- if include "zooid.readsApi" . }}
        - {name: zooid-service-account, mountPath: /var/run/secrets/zooid, readOnly: true}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- with .Values.sidecars }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  volumes:
    - name: conf
      configMap:
        name: {{ include "zooid.name" . }}
        items:
          - {key: zoo.cfg, path: zoo.cfg}
          {{- if .Values.backup.publicKeys }}
          - {key: backup.pub, path: backup.pub}
          {{- end }}
    {{- range $path, $secret := $secrets }}
    - name: {{ $path | replace "/" "-" }}
      secret: {secretName: {{ $secret }}, defaultMode: 0440}
    {{- end }}
    {{- if not .Values.persistence.enabled }}
    - {name: {{ $volumes.data }}, emptyDir: {}}
    {{- if $volumes.hasLog }}
    - {name: {{ $volumes.log }}, emptyDir: {}}
    {{- end }}
    {{- end }}
    {{- if include "zooid.readsApi" . }}
    - name: zooid-service-account
      projected:
        sources:
          - serviceAccountToken: {path: token}
          - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
          - downwardAPI: {items: [{path: namespace, fieldRef: {apiVersion: v1, fieldPath: metadata.namespace}}]}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
