{{- if eq (empty .Values.cluster.secret) (empty .Values.servers.nodes) }}
{{- fail "set either cluster.secret, for a cluster outside Kubernetes, or servers.nodes, to run one" }}
{{- end }}
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: {{ .Values.driverName }}
  labels: {{- include "capstan.labels" (list . "driver") | nindent 4 }}
spec:
  attachRequired: true # detaching fences the node
  fsGroupPolicy: File # kubelet leaves it to the driver
  volumeLifecycleModes: [Persistent]
{{- if not .Values.sealSecret }}
{{- $old := lookup "v1" "Secret" .Release.Namespace (printf "%s-seal" .Release.Name) }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "capstan.metadata" (list . "seal") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep # attachments outlive the release
data:
  secret: {{ dig "data" "secret" (randAlphaNum 48 | b64enc) $old }}
{{- end }}
