{{- $volumes := list "data" }}
{{- range until (int .Values.storage.extraDrives) }}
{{- $volumes = append $volumes (printf "drive-%d" (add1 .)) }}
{{- end }}
{{- $service := printf "%s.%s" .Release.Name .Release.Namespace -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "heliograph.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.nodes }}
  ordinals:
    start: 1
  serviceName: {{ .Release.Name }}-nodes
  # No node is ready before all of them have met. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "heliograph.nodeSelector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "heliograph.nodeSelector" . | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "heliograph.pod" . | nindent 6 }}
        seccompProfile:
          type: Localhost
          localhostProfile: {{ .Values.seccomp.profile }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      # The hook `preStop` may take all of its wait, and the node then needs time to end.
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 60 }}
      {{- if eq .Values.spread "required" }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "heliograph.nodeSelector" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "heliograph.nodeSelector" $ | nindent 14 }}
        {{- end }}
      containers:
        - name: node
          {{- include "heliograph.container" . | nindent 10 }}
          args:
            - node
            - --id=$(HELIO_ID)
            - --key=$(HELIO_KEY)
            - --auto-join
            - --data=/var/lib/heliograph/data/node
            {{- range rest $volumes }}
            - --drive=/var/lib/heliograph/{{ . }}/images
            {{- end }}
            {{- range until (int .Values.nodes) }}
            {{- $host := include "heliograph.host" (list $ (add1 .)) }}
            - --member={{ add1 . }}={{ $host }}:7400,{{ $host }}:7500
            {{- end }}
            - --client=0.0.0.0:7400
            - --peer=0.0.0.0:7500
            - --http=0.0.0.0:7480
            - --http-names={{ .Release.Name }},{{ $service }},{{ $service }}.svc,{{ $service }}.svc.{{ .Values.clusterDomain }}
            {{- if .Values.s3.enabled }}
            - --s3=0.0.0.0:9000
            - --s3-secret=/etc/heliograph/s3.secret
            {{- end }}
            {{- if .Values.metrics.enabled }}
            - --metrics-inboxes={{ int .Values.metrics.inboxes }}
            {{- end }}
            - --machine-cpus=$(REQUESTED_CPUS)
            {{- range .Values.flags }}
            - {{ . | quote }}
            {{- end }}
          env:
            - name: HELIO_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: HELIO_KEY
              value: /etc/heliograph/node-$(HELIO_ID).pem
            - name: HELIO_NODES
              value: {{ include "heliograph.addresses" . }}
            - name: REQUESTED_CPUS
              valueFrom:
                resourceFieldRef:
                  resource: requests.cpu
          ports:
            - {name: client, containerPort: 7400}
            - {name: peer, containerPort: 7500}
            - {name: https, containerPort: 7480}
            {{- if .Values.s3.enabled }}
            - {name: s3, containerPort: 9000}
            {{- end }}
          livenessProbe:
            httpGet: {path: /livez, port: https}
            timeoutSeconds: 5
            failureThreshold: 12
            # Replaces the pod's period, also for `preStop`: a frozen node serves nobody, so waiting gains nothing.
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /readyz, port: https}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              exec:
                # After an uninstall the other nodes' names are gone, so the timeout ends it.
                command: [helio, cluster, can-stop, "--wait={{ int .Values.stopWaitSeconds }}", --timeout=15]
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: keys, mountPath: /etc/heliograph, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- range $volumes }}
            - {name: {{ . }}, mountPath: /var/lib/heliograph/{{ . }}}
            {{- end }}
      volumes:
        - name: keys
          secret:
            secretName: {{ .Values.keys.nodeSecret | quote }}
            defaultMode: 0440
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    {{- range $volumes }}
    - metadata:
        name: {{ . }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ $.Values.storage.size }}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "heliograph.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # Draining a broken machine must not wait until the pods that it has broken are ready.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "heliograph.nodeSelector" . | nindent 6 }}
