# Gives each node a name, also before it is ready: nodes must meet to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "heliograph.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "heliograph.nodeSelector" . | nindent 4 }}
  ports:
    - {name: client, port: 7400}
    - {name: peer, port: 7500}
---
# One address for clients. It leads to any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "heliograph.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  {{- if .Values.s3.enabled }}
  {{- /* An S3 consumer must delete at the node that it has downloaded from. */}}
  sessionAffinity: {{ .Values.service.sessionAffinity | default "ClientIP" }}
  {{- end }}
  selector: {{- include "heliograph.nodeSelector" . | nindent 4 }}
  ports:
    - {name: client, port: 7400}
    - {name: https, port: 7480}
    {{- if .Values.s3.enabled }}
    - {name: s3, port: 9000}
    {{- end }}
