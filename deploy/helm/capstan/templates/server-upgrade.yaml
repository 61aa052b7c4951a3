{{- define "capstan.hookMetadata" -}}
{{ include "capstan.metadata" (list (first .) "upgrade") }}
annotations:
  helm.sh/hook: pre-upgrade
  helm.sh/hook-weight: {{ last . | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  helm.sh/hook-output-log-policy: hook-failed
{{- end }}
{{- if .Values.servers.nodes }}
# This job refuses an upgrade that would stop servers which the cluster needs.
apiVersion: batch/v1
kind: Job
metadata: {{- include "capstan.hookMetadata" (list . 1) | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  template:
    metadata:
      labels: {{- include "capstan.labels" (list . "upgrade") | nindent 8 }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ .Release.Name }}-upgrade
      nodeSelector: {{ toJson .Values.controller.nodeSelector }}
      tolerations: {{ toJson .Values.controller.tolerations }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532}
      containers:
        - name: check
          {{- include "capstan.image" . | nindent 10 }}
          args:
            - kube
            - upgrade
            - --secret={{ .Release.Name }}-admin
            - --selector={{ include "capstan.serverSelector" . }}
            - --old-set={{ .Release.Name }}-server
            {{- range .Values.servers.nodes }}
            - {{ quote . }}
            {{- end }}
          {{- include "capstan.unprivileged" . | nindent 10 }}
          resources: {{ toJson .Values.controller.resources }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "capstan.hookMetadata" (list . 0) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "capstan.hookMetadata" (list . 0) | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ .Release.Name }}-admin], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ .Release.Name }}-server], verbs: [get, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "capstan.hookMetadata" (list . 0) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }}-upgrade}
subjects:
  - {kind: ServiceAccount, name: {{ .Release.Name }}-upgrade, namespace: {{ .Release.Namespace }}}
{{- end }}
