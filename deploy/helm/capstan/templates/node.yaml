{{- $self := list . "node" }}
{{- $kubelet := .Values.node.kubeletDir }}
{{- $state := printf "%s/%s" .Values.node.stateDir .Values.driverName }}
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "capstan.metadata" $self | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "capstan.labels" $self | nindent 6 }}
  template:
    metadata:
      labels: {{- include "capstan.labels" $self | nindent 8 }}
    spec:
      hostPID: true # to start mounts on the host
      automountServiceAccountToken: false
      {{- include "capstan.hostAccess" . | nindent 6 }}
      priorityClassName: {{ quote .Values.node.priorityClassName }}
      nodeSelector: {{ toJson .Values.node.nodeSelector }}
      tolerations: {{ toJson .Values.node.tolerations }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      containers:
        - name: driver
          {{- include "capstan.image" . | nindent 10 }}
          args:
            - csi
            - --endpoint=unix:///csi/csi.sock
            - --driver-name={{ .Values.driverName }}
            - --node-id=$(NODE_NAME)
            - --state-dir={{ $state }}
            - --host-mounts
            - --monitors-file=/run/capstan-cluster/monitors
            {{- with .Values.node.cacheDir }}
            - {{ printf "--cache-dir=%s" . | quote }}
            {{- end }}
            {{- with .Values.node.cacheSize }}
            - --cache-size={{ kindIs "string" . | ternary . (int64 .) }}
            {{- end }}
            - --log-level={{ .Values.logLevel }}
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: CAPSTAN_CSI_SEAL_SECRET
              valueFrom:
                {{- if .Values.sealSecret }}
                secretKeyRef: {name: {{ .Values.sealSecret }}, key: secret}
                {{- else }}
                secretKeyRef: {name: {{ .Release.Name }}-nodes, key: seal}
                {{- end }}
          securityContext: {privileged: true, readOnlyRootFilesystem: true}
          {{- include "capstan.driverProbes" . | nindent 10 }}
          resources: {{ toJson .Values.node.resources }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: state, mountPath: {{ $state }}}
            - {name: control, mountPath: /run/capstan}
            - {name: cluster, mountPath: /run/capstan-cluster, readOnly: true}
            - {name: pods, mountPath: {{ $kubelet }}/pods, mountPropagation: Bidirectional}
            - name: staging
              mountPath: {{ $kubelet }}/plugins/kubernetes.io/csi/{{ .Values.driverName }}
              mountPropagation: Bidirectional
        - name: registrar
          {{- include "capstan.image" . | nindent 10 }}
          command:
            - csi-node-driver-registrar
            - --csi-address=/csi/csi.sock
            - --timeout=30s
            - --kubelet-registration-path={{ $kubelet }}/plugins/{{ .Values.driverName }}/csi.sock
          {{- include "capstan.unprivileged" . | nindent 10 }}
          resources: {{ toJson .Values.node.resources }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: registration, mountPath: /registration}
      volumes:
        - name: socket
          hostPath: {path: {{ $kubelet }}/plugins/{{ .Values.driverName }}, type: DirectoryOrCreate}
        - name: state
          hostPath: {path: {{ $state }}, type: DirectoryOrCreate}
        - name: control
          hostPath: {path: /run/capstan, type: DirectoryOrCreate}
        - name: cluster
          secret: {secretName: {{ .Release.Name }}-nodes, optional: true, items: [{key: monitors, path: monitors}]}
        - name: pods
          hostPath: {path: {{ $kubelet }}/pods, type: Directory}
        - name: staging
          hostPath:
            path: {{ $kubelet }}/plugins/kubernetes.io/csi/{{ .Values.driverName }}
            type: DirectoryOrCreate
        - name: registration
          hostPath: {path: {{ $kubelet }}/plugins_registry, type: Directory}
