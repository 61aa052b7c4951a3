{{- $used := list .Values.controller.priorityClassName .Values.node.priorityClassName }}
{{- if .Values.servers.nodes }}{{ $used = append $used .Values.servers.priorityClassName }}{{ end }}
{{- $classes := list }}
{{- range list "system-cluster-critical" "system-node-critical" }}
{{- if has . $used }}{{ $classes = append $classes . }}{{ end }}
{{- end }}
{{- if and $classes (dig "priorityQuota" true .Values.AsMap) }}
# An API server may admit these classes only where a quota covers them. This quota is not meant to limit.
apiVersion: v1
kind: ResourceQuota
metadata: {{- include "capstan.metadata" (list . "priority") | nindent 2 }}
spec:
  hard: {pods: 1M}
  scopeSelector:
    matchExpressions:
      - {scopeName: PriorityClass, operator: In, values: {{ toJson $classes }}}
{{- end }}
