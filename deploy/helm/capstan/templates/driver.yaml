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
---
# The controller stores the seal and the monitors' addresses here.
apiVersion: v1
kind: Secret
metadata: {{- include "capstan.metadata" (list . "nodes") | nindent 2 }}
