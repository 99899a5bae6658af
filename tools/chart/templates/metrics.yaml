{{- if .Values.metrics.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{- merge (include "heliograph.labels" . | fromYaml) .Values.metrics.labels | toYaml | nindent 4 }}
spec:
  # The alerts of docs/alerts.yml look for the job `heliograph`.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "heliograph.nodeSelector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: https
      scheme: https
      authorization:
        credentials: {name: {{ .Values.metrics.secret | quote }}, key: token}
      tlsConfig:
        # Every node's certificate is valid for this name.
        serverName: node.heliograph
        ca:
          secret: {name: {{ .Values.metrics.secret | quote }}, key: ca.pem}
{{- end }}
