{{/* Short enough for a StatefulSet's revision label. */}}
{{- define "keelfs.fullname" -}}
{{- ternary .Release.Name (printf "%s-keelfs" .Release.Name) (contains "keelfs" .Release.Name) | replace "." "-" | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "keelfs.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* These never change, so selectors may use them. */}}
{{- define "keelfs.labels" -}}
app.kubernetes.io/name: keelfs
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The members' host names, separated by commas. */}}
{{- define "keelfs.hosts" -}}
{{- $name := include "keelfs.fullname" . -}}
{{- range $i := until (int .Values.members.replicas) -}}
{{ if $i }},{{ end }}{{ $name }}-{{ $i }}.{{ $name }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
{{- end -}}
{{- end }}

{{- define "keelfs.endpoints" -}}
https://{{ include "keelfs.hosts" . | replace "," ":2379,https://" }}:2379
{{- end }}

{{- define "keelfs.memberLabels" -}}
{{ include "keelfs.labels" . }}
app.kubernetes.io/component: member
{{- end }}

{{/* What the members' pods and the pod that creates the cluster share. */}}
{{- define "keelfs.memberPod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.members.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.members.nodeSelector }}
tolerations: {{ toJson .Values.members.tolerations }}
{{- end }}

{{- define "keelfs.memberContainer" -}}
image: {{ include "keelfs.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{ toJson .Values.members.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env:
- name: KEELFS_MEMBERS
  valueFrom:
    configMapKeyRef: {name: {{ include "keelfs.fullname" . }}-members, key: hosts}
- name: KEELFS_SETUP_SECRET
  valueFrom:
    secretKeyRef:
      name: {{ .Values.members.existingSecret | default (printf "%s-setup" (include "keelfs.fullname" .)) }}
      key: secret
{{- end }}
