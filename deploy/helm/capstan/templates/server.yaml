{{- if .Values.servers.nodes }}
{{- $self := list . "server" }}
{{- $servers := .Values.servers }}
{{- $metrics := int (dig "metrics" "port" 0 $servers) }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "capstan.metadata" $self | nindent 2 }}
spec:
  replicas: {{ len $servers.nodes }}
  serviceName: {{ .Release.Name }}-server
  podManagementPolicy: Parallel # none is ready before the monitors have a majority
  updateStrategy: {type: {{ $servers.updateStrategy }}}
  selector:
    matchLabels: {{- include "capstan.labels" $self | nindent 6 }}
  template:
    metadata:
      labels: {{- include "capstan.labels" $self | nindent 8 }}
      {{- if $metrics }}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: {{ quote $metrics }}}
      {{- end }}
    spec:
      # A server has the name, address and directories of its node, whichever pod runs there.
      hostNetwork: true
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              {{- range $servers.nodes }}
              - matchFields: [{key: metadata.name, operator: In, values: [{{ quote . }}]}]
              {{- end }}
      serviceAccountName: {{ .Release.Name }}-server
      priorityClassName: {{ quote $servers.priorityClassName }}
      {{- $pressure := dict "key" "node.kubernetes.io/disk-pressure" "operator" "Exists" }}
      # A server must return to its node even then, or nobody could delete files to make room.
      tolerations: {{ toJson (append (default list $servers.tolerations) $pressure) }}
      {{- include "capstan.hostAccess" . | nindent 6 }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      terminationGracePeriodSeconds: 120
      containers:
        - name: server
          image: {{ .Values.image.repository }}:{{ coalesce $servers.imageTag .Values.image.tag .Chart.AppVersion }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - kube
            - server
            - --name=$(NODE_NAME)
            - --advertise=$(NODE_IP)
            - --founder={{ first $servers.nodes }}
            - --secret={{ .Release.Name }}-admin
            {{- if ne .Values.logLevel "info" }}{{/* the flag would override `capstan config set log_level` */}}
            - --log-level={{ .Values.logLevel }}
            {{- end }}
            {{- range $servers.disks }}
            - --osd={{ . }}
            {{- end }}
            {{- if $servers.encryptionSecret }}
            - --secret-from=file:/run/capstan-encryption/secret
            {{- end }}
            {{- with $servers.osdSize }}
            - --osd-size={{ . }}
            {{- end }}
            {{- if $metrics }}
            - --metrics-listen=[$(NODE_IP)]:{{ $metrics }}
            {{- end }}
          env:
            - {name: CAPSTAN_CONF, value: /var/lib/capstan/capstan.conf}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: NODE_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
          ports:
            - {name: monitor, containerPort: 6789, hostPort: 6789} # keeps two servers off one node
            {{- if $metrics }}
            - {name: metrics, containerPort: {{ $metrics }}}
            {{- end }}
          {{- include "capstan.unprivileged" . | nindent 10 }}
          # No liveness probe: the server restarts its daemons itself.
          readinessProbe:
            exec: {command: [capstan, kube, ready]}
            periodSeconds: 5
            # Older Kubernetes ignores a StatefulSet's minReadySeconds if its pods are managed in parallel.
            successThreshold: {{ add1 (div (add $servers.minReadySeconds 4) 5) }}
            timeoutSeconds: 15
            failureThreshold: 1
          resources: {{ toJson $servers.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/capstan}
            {{- if $servers.encryptionSecret }}
            - {name: encryption, mountPath: /run/capstan-encryption, readOnly: true}
            {{- end }}
            {{- range $i, $dir := $servers.disks }}
            - {name: disk-{{ $i }}, mountPath: {{ quote $dir }}}
            {{- end }}
      volumes:
        - name: data
          hostPath: {path: {{ quote $servers.dataDir }}, type: DirectoryOrCreate}
        {{- with $servers.encryptionSecret }}
        - name: encryption # kubelet keeps it in memory, and follows changes
          secret: {secretName: {{ quote . }}, defaultMode: 0400}
        {{- end }}
        {{- range $i, $dir := $servers.disks }}
        - name: disk-{{ $i }}
          hostPath: {path: {{ quote $dir }}, type: Directory}
        {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "capstan.metadata" $self | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "capstan.labels" $self | nindent 6 }}
{{- end }}
