{{- $self := list . "controller" }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "capstan.metadata" $self | nindent 2 }}
spec:
  replicas: {{ .Values.controller.replicas }}
  selector:
    matchLabels: {{- include "capstan.labels" $self | nindent 6 }}
  template:
    metadata:
      labels: {{- include "capstan.labels" $self | nindent 8 }}
    spec:
      serviceAccountName: {{ .Release.Name }}-controller
      priorityClassName: {{ quote .Values.controller.priorityClassName }}
      nodeSelector: {{ toJson .Values.controller.nodeSelector }}
      tolerations: {{ toJson .Values.controller.tolerations }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
      initContainers: {{- include "capstan.linkConf" (list . "/run/capstan-admin" .Values.controller.resources) | nindent 8 }}
      containers:
        - name: driver
          {{- include "capstan.image" . | nindent 10 }}
          args:
            - csi
            - --endpoint=unix:///csi/csi.sock
            - --driver-name={{ .Values.driverName }}
            - --conf=/etc/capstan/capstan.conf
            - --log-level={{ .Values.logLevel }}
            - --node-secret={{ .Release.Name }}-nodes
          env:
            - name: CAPSTAN_CSI_SEAL_SECRET
              valueFrom:
                secretKeyRef: # the default is the one that the chart of version 0.5.0 has left
                  name: {{ .Values.sealSecret | default (printf "%s-seal" .Release.Name) }}
                  key: secret
                  optional: {{ empty .Values.sealSecret }}
          {{- include "capstan.unprivileged" . | nindent 10 }}
          {{- include "capstan.driverProbes" . | nindent 10 }}
          resources: {{ toJson .Values.controller.resources }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: conf, mountPath: /etc/capstan}
            - {name: admin, mountPath: /run/capstan-admin, readOnly: true}
            - {name: tmp, mountPath: /tmp}
        {{- $sidecars := list "provisioner" "attacher" "resizer" }}
        {{- if include "capstan.snapshots" . }}{{ $sidecars = append $sidecars "snapshotter" }}{{ end }}
        {{- range $sidecars }}
        - name: {{ . }}
          {{- include "capstan.image" $ | nindent 10 }}
          command:
            - csi-{{ . }}
            - --csi-address=/csi/csi.sock
            - --timeout=150s # longer than the driver's own, whose error names the cause
            - --retry-interval-max=30s
            - --leader-election
            - --feature-gates=ReleaseLeaderElectionOnExit=true
            {{- if eq . "provisioner" }}
            - --extra-create-metadata
            {{- else if eq . "resizer" }}
            - --handle-volume-inuse-error=false # so that it need not watch pods
            {{- else if eq . "snapshotter" }}
            - --feature-gates=CSIVolumeGroupSnapshot={{ not (empty (include "capstan.groupSnapshots" $)) }}
            {{- end }}
          {{- include "capstan.unprivileged" $ | nindent 10 }}
          resources: {{ toJson $.Values.controller.resources }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
        {{- end }}
      volumes:
        - {name: socket, emptyDir: {}}
        - {name: conf, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
        - name: admin
          secret:
            secretName: {{ .Values.cluster.secret | default (printf "%s-admin" .Release.Name) }}
            # The pod waits until this entry exists.
            items: [{key: capstan.conf, path: capstan.conf, mode: 0440}]
