{{- $self := list . "server" }}
{{- $servers := .Values.servers }}
{{- $metrics := int (dig "metrics" "port" 0 $servers) }}
{{- $nodeDisks := default dict $servers.nodeDisks }}
{{- $tag := coalesce $servers.imageTag .Values.image.tag .Chart.AppVersion | toString }}
{{- if and $servers.nodes (regexMatch "^v?0\\.[1-5]\\.[0-9]+$" $tag) }}
{{- fail (printf "this chart cannot run servers of version %s: clear servers.imageTag and image.tag" $tag) }}
{{- end }}
{{- if ne (len $servers.nodes) (len (uniq $servers.nodes)) }}{{ fail "servers.nodes names a node twice" }}{{ end }}
{{- if not (has $servers.updateStrategy (list "RollingUpdate" "OnDelete")) }}
{{- fail "servers.updateStrategy must be RollingUpdate or OnDelete" }}
{{- end }}
{{- range $node := $servers.nodes }}
{{- $name := include "capstan.serverName" (list $ $node) }}
{{- $disks := ternary (get $nodeDisks (toString $node)) $servers.disks (hasKey $nodeDisks (toString $node)) }}
{{- $parents := list }}
{{- range $disks }}
{{- if not (isAbs .) }}{{ fail (printf "the disk %s of %s needs an absolute path" . $node) }}{{ end }}
{{- $parents = append $parents (hasPrefix "/dev/" . | ternary "/dev" (include "capstan.diskParent" (clean .))) }}
{{- end }}
{{- $parents = uniq $parents }}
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
      {{- if $metrics }}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: {{ quote $metrics }}}
      {{- end }}
    spec:
      hostNetwork: true
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchFields: [{key: metadata.name, operator: In, values: [{{ quote $node }}]}]
      serviceAccountName: {{ $.Release.Name }}-server
      priorityClassName: {{ quote $servers.priorityClassName }}
      {{- $pressure := dict "key" "node.kubernetes.io/disk-pressure" "operator" "Exists" }}
      # A server must return to its node even then, or nobody could delete files to make room.
      tolerations: {{ toJson (append (default list $servers.tolerations) $pressure) }}
      {{- include "capstan.hostAccess" $ | nindent 6 }}
      imagePullSecrets: {{ toJson $.Values.image.pullSecrets }}
      terminationGracePeriodSeconds: 120
      containers:
        - name: server
          image: {{ $.Values.image.repository }}:{{ $tag }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          workingDir: /var/lib/capstan
          args:
            - kube
            - server
            - --name={{ $node }}
            - --advertise=$(NODE_IP)
            - --secret={{ $.Release.Name }}-admin
            - --selector={{ include "capstan.serverSelector" $ }}
            - --state-file=/dev/shm/pod.json
            {{- if ne $.Values.logLevel "info" }}{{/* the flag would override `capstan config set log_level` */}}
            - --log-level={{ $.Values.logLevel }}
            {{- end }}
            {{- range $disks }}
            - {{ printf "--osd=%s" . | quote }}
            {{- end }}
            {{- with $servers.zoneLabel }}
            - --zone-label={{ . }}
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
            - name: NODE_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            - name: CAPSTAN_MEMORY_REQUEST
              valueFrom: {resourceFieldRef: {resource: requests.memory}}
          {{- if $metrics }}
          # The metrics use TCP, and Prometheus reads only the name and the number. With that protocol here, this
          # pod could not start beside the one of version 0.5.0, and the scheduler would preempt all of those.
          ports:
            - {name: metrics, containerPort: {{ $metrics }}, protocol: UDP}
          {{- end }}
          {{- if has "/dev" $parents }}
          securityContext: {privileged: true, readOnlyRootFilesystem: true} # to open devices
          {{- else }}
          {{- include "capstan.unprivileged" $ | nindent 10 }}
          {{- end }}
          # No liveness probe: the server restarts its daemons itself.
          readinessProbe:
            exec: {command: [capstan, kube, ready, --state-file=/dev/shm/pod.json]}
            periodSeconds: 5
            successThreshold: {{ add1 (div (add $servers.minReadySeconds 4) 5) }}
            timeoutSeconds: 15
            failureThreshold: 1
          resources: {{ toJson $servers.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/capstan}
            - {name: data, mountPath: /tmp, subPath: tmp} # a drain would refuse an emptyDir
            {{- if $servers.encryptionSecret }}
            - {name: encryption, mountPath: /run/capstan-encryption, readOnly: true}
            {{- end }}
            {{- range $i, $dir := $parents }}
            - {name: disks-{{ $i }}, mountPath: {{ quote $dir }}, mountPropagation: HostToContainer}
            {{- end }}
      volumes:
        - name: data
          hostPath: {path: {{ quote $servers.dataDir }}, type: DirectoryOrCreate}
        {{- with $servers.encryptionSecret }}
        - name: encryption # kubelet keeps it in memory, and follows changes
          secret: {secretName: {{ quote . }}, defaultMode: 0400}
        {{- end }}
        {{- range $i, $dir := $parents }}
        - name: disks-{{ $i }}
          hostPath: {path: {{ quote $dir }}, type: Directory}
        {{- end }}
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
