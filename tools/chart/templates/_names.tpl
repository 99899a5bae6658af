{{- define "heliograph.selector" -}}
app.kubernetes.io/name: heliograph
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "heliograph.nodeSelector" -}}
{{ include "heliograph.selector" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "heliograph.labels" -}}
{{ include "heliograph.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The host name of a node. Takes the context and the node's id. */}}
{{- define "heliograph.host" -}}
{{- $top := first . -}}
{{ $top.Release.Name }}-{{ last . }}.{{ $top.Release.Name }}-nodes.{{ $top.Release.Namespace }}.svc.{{ $top.Values.clusterDomain }}
{{- end }}

{{/* The value of HELIO_NODES. */}}
{{- define "heliograph.addresses" -}}
{{- range until (int .Values.nodes) }}{{ if . }},{{ end }}{{ include "heliograph.host" (list $ (add1 .)) }}:7400{{ end }}
{{- end }}

{{/* What a pod needs in a `restricted` namespace, except for its seccomp profile. */}}
{{- define "heliograph.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{ include "heliograph.placement" . }}
securityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
{{- end }}

{{- define "heliograph.placement" -}}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{- define "heliograph.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}
