apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "zooid.name" . }}
  labels: {{- include "zooid.labels" . | nindent 4 }}
data:
  # Pods read this only at startup, so changing the number restarts no pod.
  members: {{ .Values.replicaCount | default 3 | quote }}
  zoo.cfg: |
    {{- include "zooid.zoo.cfg" . | nindent 4 }}
  {{- with .Values.backup.publicKeys }}
  backup.pub: |
    {{- join "\n" . | nindent 4 }}
  {{- end }}
