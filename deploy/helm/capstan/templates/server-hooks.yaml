{{/* It takes (list $ NAME EVENTS WEIGHT). */}}
{{- define "capstan.hookMetadata" -}}
{{ include "capstan.metadata" (slice . 0 2) }}
annotations:
  helm.sh/hook: {{ index . 2 }}
  helm.sh/hook-weight: {{ index . 3 | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  helm.sh/hook-output-log-policy: hook-failed
{{- end }}
{{- if .Values.servers.nodes }}
{{- $removes := include "capstan.hooksRemoveServers" . }}
{{- $jobs := dict "upgrade" "pre-upgrade" "rollback" "pre-rollback" }}
{{- if $removes }}{{ $jobs = set $jobs "uninstall" "post-delete" }}{{ end }}
{{- $digests := dict }}
{{- range .Values.servers.nodes }}
{{- $digests = set $digests (include "capstan.serverName" (list $ .)) (include "capstan.serverDigest" (list $ .)) }}
{{- end }}
{{- range $job, $event := $jobs }}
---
# These jobs delete the servers that leave. Before an upgrade or a rollback, they refuse to if the cluster
# needs those servers.
apiVersion: batch/v1
kind: Job
metadata: {{- include "capstan.hookMetadata" (list $ $job $event 1) | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  template:
    metadata:
      labels: {{- include "capstan.labels" (list $ "upgrade") | nindent 8 }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $.Release.Name }}-upgrade
      nodeSelector: {{ toJson $.Values.controller.nodeSelector }}
      tolerations: {{ toJson $.Values.controller.tolerations }}
      imagePullSecrets: {{ toJson $.Values.image.pullSecrets }}
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532}
      containers:
        - name: check
          {{- include "capstan.image" $ | nindent 10 }}
          {{- if eq $job "uninstall" }}
          args: [kube, uninstall, {{ include "capstan.serverSelector" $ | quote }}]
          {{- else }}
          args:
            - kube
            - upgrade
            - --secret={{ $.Release.Name }}-admin
            - --selector={{ include "capstan.serverSelector" $ }}
            - --old-set={{ $.Release.Name }}-server
            {{- range $.Values.servers.nodes }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: CHART_REVISION # no flag, which an image of version 0.6 would refuse
              value: {{ dict "digests" $digests "idle" (toStrings (default list $.Values.servers.idle))
                "strategy" $.Values.servers.updateStrategy "rollback" (eq $job "rollback")
                "release" $.Release.Name "namespace" $.Release.Namespace | toJson | quote }}
          {{- end }}
          {{- include "capstan.unprivileged" $ | nindent 10 }}
          resources: {{ toJson $.Values.controller.resources }}
{{- end }}
{{- $account := list . "upgrade" (values $jobs | sortAlpha | join ",") 0 }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "capstan.hookMetadata" $account | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "capstan.hookMetadata" $account | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ .Release.Name }}-admin], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  # A revision does not know the names of the servers that it lacks.
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get, list, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "capstan.hookMetadata" $account | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }}-upgrade}
subjects:
  - {kind: ServiceAccount, name: {{ .Release.Name }}-upgrade, namespace: {{ .Release.Namespace }}}
{{- end }}
