{{- if .Values.members.enabled }}
{{- $name := include "keelfs.fullname" . }}
{{- $copy := .Values.members.backupCopy | default dict }}
{{- if not (has .Values.members.antiAffinity (list "required" "preferred")) }}
{{- fail "members.antiAffinity must be required or preferred" }}
{{- end }}
{{- if gt (int .Values.members.replicas) 16 }}
{{- fail "members.replicas must be at most 16" }}
{{- end }}
{{- if not .Values.members.existingSecret }}
{{- $old := lookup "v1" "Secret" .Release.Namespace (printf "%s-setup" $name) }}
# Authenticates the orders to a member that waits on an empty volume.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-setup
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "keelfs.memberLabels" . | nindent 4 }}
data:
  secret: {{ dig "data" "secret" (randAlphaNum 32 | b64enc) $old | quote }}
---
{{- end }}
# Kept out of the pods' template, so that a change of the count restarts no member.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-members
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "keelfs.memberLabels" . | nindent 4 }}
data:
  hosts: {{ include "keelfs.hosts" . | quote }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "keelfs.memberLabels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true  # members must find each other to become ready
  selector: {{- include "keelfs.memberLabels" . | nindent 4 }}
  ports:
  - {name: client, port: 2379}
  - {name: peer, port: 2380}
  - {name: enrollment, port: 2381}
  - {name: setup, port: 2382}
  - {name: metrics, port: 2383}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "keelfs.memberLabels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "keelfs.memberLabels" . | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "keelfs.memberLabels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.members.replicas }}
  podManagementPolicy: Parallel  # no member is ready without a quorum
  selector:
    matchLabels: {{- include "keelfs.memberLabels" . | nindent 6 }}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .Values.members.storage.className }}
      storageClassName: {{ quote . }}
      {{- end }}
      resources: {requests: {storage: {{ quote .Values.members.storage.size }}}}
  template:
    metadata:
      labels: {{- include "keelfs.memberLabels" . | nindent 8 }}
    spec:
      {{- include "keelfs.memberPod" . | nindent 6 }}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "keelfs.memberLabels" . | fromYaml)) }}
          {{- if eq .Values.members.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $term }}}]
          {{- end }}
      volumes:
      - {name: tmp, emptyDir: {}}
      containers:
      - name: keelfs
        args: [start]
        {{- include "keelfs.memberContainer" . | nindent 8 }}
        {{- /* The kubelet has no client certificate, so it probes this port. */}}
        - {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:2383"}
        {{- range $variable, $value := .Values.members.env }}
        - {name: {{ quote $variable }}, value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}}
        {{- end }}
        ports:
        - {name: client, containerPort: 2379}
        - {name: metrics, containerPort: 2383}
        # A member on an empty volume waits without limit, and is not restarted.
        startupProbe:
          httpGet: {path: /livez, port: metrics}
          periodSeconds: 2
          timeoutSeconds: 5
          failureThreshold: 1000000000
        livenessProbe:
          httpGet: {path: /livez, port: metrics}
          timeoutSeconds: 10
          failureThreshold: 6
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 3
          timeoutSeconds: 5
        volumeMounts:
        - {name: data, mountPath: /var/lib/keelfs}
        - {name: tmp, mountPath: /tmp}
      {{- if $copy.image }}
      - name: backup-copy
        image: {{ quote $copy.image }}
        # A failure must not end the container, which would make the member unready.
        command:
        - sh
        - -c
        - trap 'exit 0' TERM; while :; do { timeout -s KILL 2700 sh -c "$0" backup-copy; sleep 60; } & wait; done
        - {{ .Files.Get "files/backup-copy" | quote }}
        env:
        - {name: COMMAND, value: {{ required "members.backupCopy.command is missing" $copy.command | quote }}}
        - {name: KEELFS_BACKUP_DIR, value: /var/lib/keelfs/backups}
        - {name: HOME, value: /tmp}
        {{- with $copy.secret }}
        envFrom: [{secretRef: {name: {{ quote . }}, optional: true}}]
        {{- end }}
        resources: {{ $copy.resources | default dict | toJson }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: data, mountPath: /var/lib/keelfs}
        - {name: tmp, mountPath: /tmp}
      {{- end }}
{{- if and .Values.members.create .Release.IsInstall }}
---
# The permission to create the cluster. It is used up when this Job completes,
# and an upgrade does not grant it again. It is not a hook, because with --wait
# a hook would run only after the members are ready.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-create
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "keelfs.labels" . | nindent 4 }}
spec:
  template:
    metadata:
      labels:
        {{- include "keelfs.labels" . | nindent 8 }}
        app.kubernetes.io/component: create
    spec:
      restartPolicy: OnFailure
      {{- include "keelfs.memberPod" . | nindent 6 }}
      containers:
      - name: create
        args: [cluster, create]
        {{- include "keelfs.memberContainer" . | nindent 8 }}
{{- end }}
{{- end }}
