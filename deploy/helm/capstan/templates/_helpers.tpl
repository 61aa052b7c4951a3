{{- define "capstan.image" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/* These two take (list $ COMPONENT). */}}
{{- define "capstan.labels" -}}
app.kubernetes.io/name: capstan
app.kubernetes.io/instance: {{ (first .).Release.Name }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "capstan.metadata" -}}
name: {{ (first .).Release.Name }}-{{ last . }}
namespace: {{ (first .).Release.Namespace }}
labels: {{- include "capstan.labels" . | nindent 2 }}
{{- end }}

{{- define "capstan.unprivileged" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{/* For pods whose unprivileged containers use the node's directories. */}}
{{- define "capstan.hostAccess" -}}
securityContext: {{ if .Values.seLinuxType }}{seLinuxOptions: {type: {{ quote .Values.seLinuxType }}}}{{ else }}{}{{ end }}
{{- end }}

{{- define "capstan.serverSelector" -}}
app.kubernetes.io/name=capstan,app.kubernetes.io/instance={{ .Release.Name }},app.kubernetes.io/component=server
{{- end }}

{{/* The name of a node's StatefulSet, which may have 52 characters and no dot. It takes (list $ NODE). */}}
{{- define "capstan.serverName" -}}
{{- $name := printf "%s-server-%s" (first .).Release.Name (toString (last .)) }}
{{- if or (gt (len $name) 52) (contains "." $name) }}
{{- printf "%s-%s" ($name | replace "." "-" | trunc 43 | trimSuffix "-") (sha256sum $name | trunc 8) }}
{{- else }}{{ $name }}{{ end }}
{{- end }}

{{/* Not empty if the hooks delete the servers' StatefulSets, and Helm does not. Images of version 0.6 cannot. */}}
{{- define "capstan.hooksRemoveServers" -}}
{{- if not (regexMatch "^v?0\\.[1-6]\\.[0-9]+" (toString (.Values.image.tag | default .Chart.AppVersion))) }}yes{{ end }}
{{- end }}

{{/* The directory of the node through which a server sees a disk. It lies above the disk's mount point if
it can, so that a pod starts without a dead disk, and sees a new one. */}}
{{- define "capstan.diskParent" -}}
{{- $system := list "/" "/etc" "/home" "/run" "/tmp" "/usr" "/var" "/var/lib" "/var/lib/capstan" }}
{{- if not (has (dir (dir .)) $system) }}{{ dir (dir .) }}
{{- else if not (has (dir .) $system) }}{{ dir . }}
{{- else }}{{ . }}{{ end }}
{{- end }}

{{- define "capstan.driverProbes" -}}
startupProbe:
  exec: {command: [capstan, kube, probe, "unix:///csi/csi.sock"]}
  periodSeconds: 2
  timeoutSeconds: 15
  failureThreshold: 60
livenessProbe:
  exec: {command: [capstan, kube, probe, "unix:///csi/csi.sock"]}
  periodSeconds: 30
  timeoutSeconds: 15
{{- end }}

{{/* Not empty if the release serves VolumeSnapshots. */}}
{{- define "capstan.snapshots" -}}
{{- $enabled := toString (dig "snapshots" "enabled" "auto" .Values.AsMap) }}
{{- if not (has $enabled (list "auto" "true" "false")) }}{{ fail "snapshots.enabled must be auto, true or false" }}{{ end }}
{{- if or (eq $enabled "true") (and (eq $enabled "auto") (.Capabilities.APIVersions.Has "snapshot.storage.k8s.io/v1")) }}yes{{ end }}
{{- end }}

{{/* Not empty if it also serves VolumeGroupSnapshots. */}}
{{- define "capstan.groupSnapshots" -}}
{{- $enabled := toString (dig "snapshots" "groups" "auto" .Values.AsMap) }}
{{- if not (has $enabled (list "auto" "true" "false")) }}{{ fail "snapshots.groups must be auto, true or false" }}{{ end }}
{{- $found := .Capabilities.APIVersions.Has "groupsnapshot.storage.k8s.io/v1" }}
{{- if and (include "capstan.snapshots" .) (or (eq $enabled "true") (and (eq $enabled "auto") $found)) }}yes{{ end }}
{{- end }}

{{/* An init container that links a Secret's capstan.conf into the volume "conf". It takes the root
context, the Secret's mount path and the resources. A client remembers the monitors beside its
configuration, so that needs a writable directory. A mount with subPath would not follow the Secret. */}}
{{- define "capstan.linkConf" -}}
- name: link
  {{- include "capstan.image" (index . 0) | nindent 2 }}
  args: [kube, link, {{ index . 1 }}/capstan.conf, /etc/capstan/capstan.conf]
  {{- include "capstan.unprivileged" (index . 0) | nindent 2 }}
  resources: {{ toJson (index . 2) }}
  volumeMounts:
    - {name: conf, mountPath: /etc/capstan}
{{- end }}
