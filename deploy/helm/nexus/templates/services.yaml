apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "nexus.labels" . | nindent 4 }}
spec:
  selector: {{- include "nexus.labels" . | nindent 4 }}
  ports:
    - {name: https, port: 2026}
---
# Gives each pod a permanent name. Members must find each other before they can be ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "nexus.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "nexus.labels" . | nindent 4 }}
  ports:
    - {name: https, port: 2026}
    - {name: members, port: 2027}
