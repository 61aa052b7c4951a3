{{- if and .Values.servers.nodes (dig "metrics" "podMonitor" false .Values.servers) }}
{{- if not .Values.servers.metrics.port }}
{{- fail "servers.metrics.podMonitor needs servers.metrics.port" }}
{{- end }}
{{- $self := list . "server" }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "capstan.metadata" $self | nindent 2 }}
  {{- range $name, $value := .Values.servers.metrics.labels }}
    {{ quote $name }}: {{ quote $value }}
  {{- end }}
spec:
  selector:
    matchLabels: {{- include "capstan.labels" $self | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        # The alerts expect one job for each cluster, whose name starts with "capstan".
        - {targetLabel: job, replacement: "capstan/{{ .Release.Namespace }}/{{ .Release.Name }}"}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_node_name]}
{{- end }}
{{- if dig "metrics" "rules" false .Values.servers }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "capstan.metadata" (list . "alerts") | nindent 2 }}
  {{- range $name, $value := .Values.servers.metrics.labels }}
    {{ quote $name }}: {{ quote $value }}
  {{- end }}
spec: {{- .Files.Get "alerts.yml" | nindent 2 }}
{{- end }}
