{{- if and .Values.storageClass.create (include "capstan.snapshots" .) }}
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: {{ .Values.storageClass.name }}
  labels: {{- include "capstan.labels" (list . "driver") | nindent 4 }}
  annotations:
    snapshot.storage.kubernetes.io/is-default-class: "true" # for the volumes of this driver
driver: {{ .Values.driverName }}
deletionPolicy: {{ .Values.storageClass.reclaimPolicy }}
{{- end }}
{{- if and .Values.storageClass.create (include "capstan.groupSnapshots" .) }}
---
apiVersion: groupsnapshot.storage.k8s.io/v1
kind: VolumeGroupSnapshotClass
metadata:
  name: {{ .Values.storageClass.name }}
  labels: {{- include "capstan.labels" (list . "driver") | nindent 4 }}
  annotations:
    groupsnapshot.storage.kubernetes.io/is-default-class: "true"
driver: {{ .Values.driverName }}
deletionPolicy: {{ .Values.storageClass.reclaimPolicy }}
{{- end }}
