{{- if .Values.definitions }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-definitions
  labels: {{- include "heliograph.labels" . | nindent 4 }}
data:
  definitions.toml: {{ toJson .Values.definitions }}
---
# Without --yes and --prune: a change that would delete images fails the job, and with it the upgrade.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-definitions
  labels: {{- include "heliograph.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 6
  podFailurePolicy:
    rules:
      # Worth another try: 4, a cluster that does not answer yet, and 9, full memory, which this upgrade may be raising.
      - action: FailJob
        onExitCodes: {operator: NotIn, values: [4, 9]}
  template:
    metadata:
      labels:
        {{- include "heliograph.selector" . | nindent 8 }}
        app.kubernetes.io/component: definitions
    spec:
      restartPolicy: Never
      {{- include "heliograph.pod" . | nindent 6 }}
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: apply
          {{- include "heliograph.container" . | nindent 10 }}
          args:
            - definitions
            - apply
            - /definitions/definitions.toml
            - --nodes={{ include "heliograph.addresses" . }}
            - --key=/etc/heliograph/admin.pem
            - --timeout=120
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 256Mi}
          volumeMounts:
            - {name: definitions, mountPath: /definitions, readOnly: true}
            - {name: key, mountPath: /etc/heliograph, readOnly: true}
      volumes:
        - name: definitions
          configMap:
            name: {{ .Release.Name }}-definitions
        - name: key
          secret:
            secretName: {{ .Values.keys.adminSecret | quote }}
            defaultMode: 0440
{{- end }}
