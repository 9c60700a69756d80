{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{- merge (include "nexus.labels" . | fromYaml) .Values.podMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "nexus.labels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: https
      scheme: https
      tlsConfig:
        serverName: {{ .Release.Name }}.{{ .Release.Namespace }}.svc
        ca:
          secret: {name: {{ .Values.tlsSecret | quote }}, key: ca.crt}
      # The alerts in deploy/monitoring depend on these labels.
      relabelings:
        - {targetLabel: job, replacement: nexus}
        - {targetLabel: cluster, replacement: {{ .Release.Namespace }}/{{ .Release.Name }}}
        - {targetLabel: mode, replacement: {{ .Values.mode }}}
        - {targetLabel: instance, sourceLabels: [namespace, pod], separator: /}
{{- end }}
