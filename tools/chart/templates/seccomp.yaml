{{- $installer := .Values.seccomp.installer }}
{{- if $installer.enabled }}
{{- $name := printf "%s-seccomp-%s" .Release.Name (sha256sum .Release.Namespace | trunc 6) -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ $installer.namespace }}
  labels: {{- include "heliograph.labels" . | nindent 4 }}
data:
  profile.json: {{ .Files.Get "seccomp.json" | toJson }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}
  namespace: {{ $installer.namespace }}
  labels: {{- include "heliograph.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}
      annotations:
        checksum/profile: {{ .Files.Get "seccomp.json" | sha256sum }}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 1
      {{- include "heliograph.placement" . | nindent 6 }}
      containers:
        - name: install
          image: {{ $installer.image | quote }}
          # The rename keeps the kubelet from reading half a file.
          command:
            - sh
            - -ec
            - mkdir -p "${0%/*}"; cp /profile/profile.json "$0.$1"; mv "$0.$1" "$0"; while :; do sleep 86400; done
            - /seccomp/{{ .Values.seccomp.profile }}
            - {{ $name }}
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
            seccompProfile:
              type: RuntimeDefault
          resources:
            requests: {cpu: 1m, memory: 8Mi}
            limits: {memory: 32Mi}
          volumeMounts:
            - {name: profile, mountPath: /profile, readOnly: true}
            - {name: seccomp, mountPath: /seccomp}
      volumes:
        - name: profile
          configMap:
            name: {{ $name }}
        - name: seccomp
          hostPath:
            path: {{ $installer.folder | quote }}
            type: DirectoryOrCreate
{{- end }}
