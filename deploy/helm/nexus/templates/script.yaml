apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-script
  labels: {{- include "nexus.labels" . | nindent 4 }}
data:
  node.sh: | {{- .Files.Get "files/node.sh" | nindent 4 }}
