{{- if and (include "zooid.readsApi" .) (dig "rbac" "create" true .Values.AsMap) }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "zooid.name" . }}-member
  labels: {{- include "zooid.labels" . | nindent 4 }}
rules:
  # Tells a scale-down from a restart.
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ include "zooid.name" . | quote }}]
    verbs: [get]
  # Empty members found no ensemble beside a retained volume.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "zooid.name" . }}-member
  labels: {{- include "zooid.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "zooid.name" . }}-member}
subjects:
  # Without a namespace, it is that of the binding, wherever the rendered objects are applied.
  - {kind: ServiceAccount, name: {{ include "zooid.serviceAccount" . | quote }}}
{{- end }}
