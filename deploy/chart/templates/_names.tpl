{{- /* With nameOverride, the name depends only on the values and the release name. Helm's scaffold truncates it, and drops a
suffix that the release name contains. Either could give two dependencies the same name. */}}
{{- define "zooid.name" -}}
{{- if and .Values.nameOverride (not .Values.fullnameOverride) }}
{{- $name := printf "%s-%s" .Release.Name .Values.nameOverride }}
{{- if gt (len $name) 52 }}
{{- fail (printf "nameOverride: the name %s has %d characters; expected at most 52. Shorten it, or also set fullnameOverride" $name (len $name)) }}
{{- end }}
{{- $name }}
{{- else }}
{{- include "zooid.nameWithoutOverride" . }}
{{- end }}
{{- end }}

{{- /* Existing releases have this name, and another name means other volumes. By Helm's convention, a parent chart gives
its objects the release name if that contains the chart's name. Only then does this chart add a suffix. */}}
{{- define "zooid.nameWithoutOverride" -}}
{{- $name := .Values.fullnameOverride | default .Release.Name | trunc 52 | trimSuffix "-" }}
{{- $collides := false }}
{{- range splitList "/charts/" .Template.BasePath | initial }}
{{- $collides = or $collides (contains . $.Release.Name) }}
{{- end }}
{{- if and $collides (not .Values.fullnameOverride) }}
{{- $owners := list }}
{{- range list (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name)) }}
{{- $owners = append $owners (dig "metadata" "labels" "app.kubernetes.io/name" "" .) }}
{{- end }}
{{- if not (has "zooid" $owners) }}
{{- $name = printf "%s-zooid" ($name | trunc 46 | trimSuffix "-") }}
{{- end }}
{{- end }}
{{- $name }}
{{- end }}

{{- define "zooid.labelValue" -}}
{{ . | replace "+" "_" | trunc 63 | trimAll "-._" | quote }}
{{- end }}

{{- define "zooid.headless" -}}
{{ include "zooid.name" . }}-headless
{{- end }}

{{- define "zooid.domain" -}}
{{ include "zooid.headless" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- /* The default is not .Chart.Name, which an alias changes: a StatefulSet's selector is immutable. */}}
{{- define "zooid.selector" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default "zooid" | quote }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "zooid.labels" -}}
{{ include "zooid.selector" . }}
app.kubernetes.io/version: {{ include "zooid.labelValue" .Chart.AppVersion }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ include "zooid.labelValue" (printf "%s-%s" .Chart.Name .Chart.Version) }}
{{- end }}

{{- /* Selects the member pods only. */}}
{{- define "zooid.members" -}}
{{ include "zooid.selector" . }}
app.kubernetes.io/component: member
{{- end }}

{{- define "zooid.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "zooid.serviceAccount" -}}
{{ .Values.serviceAccount.name | default (include "zooid.name" .) }}
{{- end }}

{{- /* A value that an installed release does not have needs a default in the templates, because --reuse-values omits it. */}}
{{- define "zooid.readsApi" -}}
{{ if dig "kubernetesApi" "enabled" true .Values.AsMap }}true{{ end }}
{{- end }}

{{- /* OpenShift assigns user and group IDs from the range of the project, and rejects the default of this chart. */}}
{{- define "zooid.podSecurityContext" -}}
{{- $context := deepCopy (.Values.podSecurityContext | default dict) }}
{{- $openshift := .Values.openshift }}
{{- if not (kindIs "bool" $openshift) }}
{{- $openshift = .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- end }}
{{- range $key := list "runAsUser" "runAsGroup" "fsGroup" }}
{{- if and $openshift (eq (get $context $key | int) 1000) }}
{{- $_ := unset $context $key }}
{{- end }}
{{- end }}
{{- toYaml $context }}
{{- end }}

{{- /* Settings common to all pods of the chart. */}}
{{- define "zooid.pod" -}}
serviceAccountName: {{ include "zooid.serviceAccount" . }}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
  {{- with include "zooid.podSecurityContext" . | fromYaml }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* Secrets with certificates and passwords, by mount directory. A directory mount receives updates to its
secret; a single-file mount does not. */}}
{{- define "zooid.secrets" -}}
{{- $found := dict }}
{{- range $who, $tls := .Values.tls }}
{{- with $tls.secretName }}
{{- $_ := set $found (printf "tls/%s" $who) . }}
{{- end }}
{{- end }}
{{- with .Values.sasl.secretName }}
{{- $_ := set $found "sasl" . }}
{{- end }}
{{- toYaml $found }}
{{- end }}

{{- define "zooid.container" -}}
image: {{ include "zooid.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- /* For a command that runs once. */}}
{{- define "zooid.once" -}}
{{ include "zooid.container" . }}
resources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {memory: 64Mi}
{{- end }}

{{- /* The volume names and data paths that other ZooKeeper charts use. */}}
{{- define "zooid.volumes" -}}
{{- $known := dict
  "zooid" (dict "data" "data" "dataDir" "/data" "log" "log" "firstId" 1)
  "bitnami" (dict "data" "data" "dataDir" "/data/data" "log" "data-log" "firstId" 1)
  "cloudpirates" (dict "data" "data" "dataDir" "/data" "log" "log" "firstId" 0)
  "confluent" (dict "data" "datadir" "dataDir" "/data" "log" "datalogdir" "firstId" 1 "hasLog" true)
}}
{{- $found := get $known .Values.persistence.claimsOf }}
{{- merge (dict "hasLog" (or .Values.persistence.log.enabled $found.hasLog | default false)) $found | toYaml }}
{{- end }}

{{- define "zooid.zoo.cfg" -}}
{{- $volumes := include "zooid.volumes" . | fromYaml -}}
dataDir={{ $volumes.dataDir }}
{{- if $volumes.hasLog }}
dataLogDir=/log
{{- end }}
{{- if not .Values.tls.clients.only }}
clientPort=2181
{{- end }}
{{- if .Values.tls.clients.secretName }}
secureClientPort=2281
ssl.keyStore.location=/tls/clients/{{ .Values.tls.clients.file }}
ssl.trustStore.location=/tls/clients/ca.crt
{{- end }}
{{- if .Values.tls.members.secretName }}
{{- if not (hasKey .Values.config "sslQuorum") }}
sslQuorum=true
{{- end }}
ssl.quorum.keyStore.location=/tls/members/{{ .Values.tls.members.file }}
ssl.quorum.trustStore.location=/tls/members/ca.crt
{{- end }}
{{- $sasl := dict }}
{{- if .Values.sasl.clients }}
{{- $_ := set $sasl "authProvider.1" "org.apache.zookeeper.server.auth.SASLAuthenticationProvider" }}
{{- end }}
{{- if .Values.sasl.members }}
{{- $sasl = merge $sasl (dict "quorum.auth.enableSasl" "true" "quorum.auth.learnerRequireSasl" "true" "quorum.auth.serverRequireSasl" "true") }}
{{- end }}
{{- range $key, $value := $sasl }}
{{- if not (hasKey $.Values.config $key) }}
{{ $key }}={{ $value }}
{{- end }}
{{- end }}
{{- with .Values.backup.place }}
backup.place={{ . }}
{{- end }}
{{- if .Values.backup.publicKeys }}
backup.keyFile=/conf/backup.pub
{{- end }}
{{- range $key, $value := .Values.config }}
{{ $key }}={{ if kindIs "string" $value }}{{ $value }}{{ else }}{{ toJson $value }}{{ end }}
{{- end }}
{{- end }}
