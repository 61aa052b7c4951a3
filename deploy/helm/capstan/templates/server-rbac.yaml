{{- if .Values.servers.nodes }}
{{- $self := list . "server" }}
# The first server stores the admin configuration here.
apiVersion: v1
kind: Secret
metadata: {{- include "capstan.metadata" (list . "admin") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep # as the data is kept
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
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "capstan.metadata" $self | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }}-server}
subjects:
  - {kind: ServiceAccount, name: {{ .Release.Name }}-server, namespace: {{ .Release.Namespace }}}
{{- end }}
