{{- if (.Values.certificate).issuerRef }}
{{- $service := include "zooid.name" . }}
{{- range list .Values.tls.clients.secretName .Values.tls.members.secretName | compact | uniq }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ . }}
  labels: {{- include "zooid.labels" $ | nindent 4 }}
spec:
  secretName: {{ . }}
  issuerRef: {{- toYaml $.Values.certificate.issuerRef | nindent 4 }}
  commonName: {{ $service }}
  dnsNames:
    - {{ $service }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
    - {{ $service }}.{{ $.Release.Namespace }}.svc
    - {{ $service }}.{{ $.Release.Namespace }}
    - {{ $service }}
    - "*.{{ include "zooid.domain" $ }}"
    {{- range $.Values.certificate.extraDnsNames }}
    - {{ quote . }}
    {{- end }}
  usages: [digital signature, key encipherment, server auth, client auth]
  additionalOutputFormats: [{type: CombinedPEM}]
{{- end }}
{{- end }}
