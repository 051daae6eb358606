{{- if .Values.driver.enabled }}
{{- $driver := .Values.driver }}
{{- if not (or $driver.endpoints .Values.members.enabled) }}
{{- fail "without members, set driver.endpoints to the client URLs of a keelfs cluster" }}
{{- end }}
{{- $name := include "keelfs.fullname" . }}
{{- $kubelet := trimSuffix "/" $driver.kubeletDir }}
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: {{ $driver.name }}
  labels: {{- include "keelfs.labels" . | nindent 4 }}
spec:
  attachRequired: false
  podInfoOnMount: true
  # The kubelet then passes a renewed Secret to the driver.
  requiresRepublish: true
  # The kubelet must never change the owners of shared files.
  fsGroupPolicy: None
  volumeLifecycleModes: [Ephemeral]
{{- range $role := list "keeper" "driver" }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}-{{ $role }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "keelfs.labels" $ | nindent 4 }}
spec:
  selector:
    matchLabels: &labels
      {{- include "keelfs.labels" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $role }}
  # The new pod starts first and waits for the old one, so no volume waits for an image.
  updateStrategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      labels: *labels
      annotations: {{ toJson $driver.podAnnotations }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ toJson $.Values.image.pullSecrets }}
      priorityClassName: {{ $driver.priorityClassName | quote }}
      nodeSelector: {{ toJson $driver.nodeSelector }}
      tolerations: {{ toJson $driver.tolerations }}
      terminationGracePeriodSeconds: 60
      {{- if eq $role "driver" }}
      # A mount reads its callers' groups and open files in /proc.
      hostPID: true
      {{- end }}
      containers:
      - name: {{ $role }}
        image: {{ include "keelfs.image" $ | quote }}
        imagePullPolicy: {{ $.Values.image.pullPolicy }}
        {{- if eq $role "keeper" }}
        args: [keep, /run/keelfs-keep, {{ print "--timeout=" $driver.keeperTimeout | quote }}]
        resources:
          requests: {cpu: 1m, memory: 16Mi}
        # It is root only because the kubelet creates its directory for root.
        securityContext:
          runAsUser: 0
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
          seLinuxOptions: {type: spc_t}
        {{- else }}
        args:
        - csi
        - {{ join "," $driver.endpoints | default (include "keelfs.endpoints" $) | quote }}
        - --name={{ $driver.name }}
        - --node=$(NODE)
        - --socket=/run/registry/{{ $driver.name }}.sock
        - --timeout={{ $driver.timeout }}
        env:
        - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        resources: {{ toJson $driver.resources }}
        securityContext: {runAsUser: 0, privileged: true, readOnlyRootFilesystem: true}
        {{- end }}
        volumeMounts:
        - {name: keeper, mountPath: /run/keelfs-keep}
        {{- if eq $role "driver" }}
        - {name: state, mountPath: /run/keelfs-csi}
        - {name: failed-saves, mountPath: /var/lib/keelfs/mount}
        - {name: registry, mountPath: /run/registry}
        - {name: pods, mountPath: {{ $kubelet }}/pods, mountPropagation: Bidirectional}
        {{- end }}
      volumes:
      - {name: keeper, hostPath: {path: /run/keelfs-csi/{{ $driver.name }}/keeper, type: DirectoryOrCreate}}
      {{- if eq $role "driver" }}
      - {name: state, hostPath: {path: /run/keelfs-csi/{{ $driver.name }}/volumes, type: DirectoryOrCreate}}
      - {name: failed-saves, hostPath: {path: /var/lib/keelfs-csi/{{ $driver.name }}, type: DirectoryOrCreate}}
      - {name: registry, hostPath: {path: {{ $kubelet }}/plugins_registry, type: Directory}}
      - {name: pods, hostPath: {path: {{ $kubelet }}/pods, type: Directory}}
      {{- end }}
{{- end }}
{{- end }}
