{{- $self := list . "server" }}
{{- $servers := .Values.servers }}
{{- $metrics := int (dig "metrics" "port" 0 $servers) }}
{{- $tag := include "capstan.serverTag" . }}
{{- if and $servers.nodes (regexMatch "^v?0\\.[1-5]\\.[0-9]+$" $tag) }}
{{- fail (printf "this chart cannot run servers of version %s: clear servers.imageTag and image.tag" $tag) }}
{{- end }}
{{- if ne (len $servers.nodes) (len (uniq $servers.nodes)) }}{{ fail "servers.nodes names a node twice" }}{{ end }}
{{- if not (has $servers.updateStrategy (list "RollingUpdate" "OnDelete")) }}
{{- fail "servers.updateStrategy must be RollingUpdate or OnDelete" }}
{{- end }}
{{- range $node := $servers.nodes }}
{{- $name := include "capstan.serverName" (list $ $node) }}
---
# Each node has its own StatefulSet, so that its pod stays with its data.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "capstan.labels" $self | nindent 4 }}
  annotations:
    capstan-fs.github.io/update-strategy: {{ $servers.updateStrategy }}
    {{- if include "capstan.hooksRemoveServers" $ }}
    helm.sh/resource-policy: keep # so that a change without the hooks stops no server
    {{- end }}
spec:
  replicas: 1
  serviceName: {{ $.Release.Name }}-server
  podManagementPolicy: Parallel
  # Kubernetes would restart all servers at once. So an outdated pod evicts itself, which obeys the budget.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {{- include "capstan.labels" $self | nindent 6 }}
      capstan-fs.github.io/server: {{ $name }}
  template:
    metadata:
      labels: {{- include "capstan.labels" $self | nindent 8 }}
        capstan-fs.github.io/server: {{ $name }}
      annotations:
        capstan-fs.github.io/digest: {{ include "capstan.serverDigest" (list $ $node) | quote }}
        # An autoscaler would delete the node with its disks. Karpenter ignores the pod's matchFields.
        karpenter.sh/do-not-disrupt: "true"
        cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
        {{- if $metrics }}
        prometheus.io/scrape: "true"
        prometheus.io/port: {{ quote $metrics }}
        {{- end }}
    spec: {{- include "capstan.serverPod" (list $ $node) | nindent 6 }}
{{- end }}
{{- if gt (len $servers.nodes) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "capstan.metadata" $self | nindent 2 }}
spec:
  minAvailable: {{ sub (len $servers.nodes) 1 }} # a number, since the pods of version 0.5.0 have no owner
  selector:
    matchLabels: {{- include "capstan.labels" $self | nindent 6 }}
{{- end }}
