{{- with .Values.storageClass }}
{{- if .create }}
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ .name }}
  labels: {{- include "capstan.labels" (list $ "driver") | nindent 4 }}
  annotations:
    storageclass.kubernetes.io/is-default-class: {{ quote .default }}
provisioner: {{ $.Values.driverName }}
allowVolumeExpansion: true
reclaimPolicy: {{ .reclaimPolicy }}
{{- with .mountOptions }}
mountOptions: {{ toJson . }}
{{- end }}
{{- with .parameters }}
parameters:
  {{- range $name, $value := . }}
  {{- if kindIs "float64" $value }}{{/* YAML has turned 0770 into 504 */}}
  {{- fail (printf "put the value of storageClass.parameters.%s in quotes" $name) }}
  {{- end }}
  {{ $name }}: {{ quote $value }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
