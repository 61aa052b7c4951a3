{{- if .Values.servers.nodes }}
{{- $self := list . "server" }}
{{- $idle := default list .Values.servers.idle }}
{{- range $idle }}
{{- if not (has . $.Values.servers.nodes) }}{{ fail (printf "servers.idle has %v, which is not in servers.nodes" .) }}{{ end }}
{{- end }}
# The servers add the admin configuration here, and what each of them holds. The lists are not in their pods,
# so a change restarts none.
apiVersion: v1
kind: Secret
metadata: {{- include "capstan.metadata" (list . "admin") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep # as the data is kept
data:
  servers: {{ join "\n" .Values.servers.nodes | b64enc | quote }}
  idle: {{ printf "%s\n" (join "\n" $idle) | b64enc | quote }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "capstan.metadata" $self | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "capstan.metadata" $self | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ .Release.Name }}-admin]
    verbs: [get, patch]
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get]}
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
    resourceNames: # each node's pod, and those of version 0.5.0
      {{- range $i, $node := .Values.servers.nodes }}
      - {{ include "capstan.serverName" (list $ $node) }}-0
      - {{ $.Release.Name }}-server-{{ $i }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "capstan.metadata" $self | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }}-server}
subjects:
  - {kind: ServiceAccount, name: {{ .Release.Name }}-server, namespace: {{ .Release.Namespace }}}
{{- if .Values.servers.zoneLabel }}
{{- $name := printf "%s-%s-server" .Release.Namespace .Release.Name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- include "capstan.labels" $self | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [nodes], resourceNames: {{ toStrings .Values.servers.nodes | toJson }}, verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "capstan.labels" $self | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ .Release.Name }}-server, namespace: {{ .Release.Namespace }}}
{{- end }}
{{- end }}
