{{- define "capstan.serverTag" -}}
{{ coalesce .Values.servers.imageTag .Values.image.tag .Chart.AppVersion }}
{{- end }}

{{/* Changes whenever a node's pod must be replaced. It takes (list $ NODE). */}}
{{- define "capstan.serverDigest" -}}
{{ include "capstan.serverPod" . | fromYaml | toJson | sha256sum | trunc 16 }}
{{- end }}

{{/* The spec of a node's pod. It takes (list $ NODE). */}}
{{- define "capstan.serverPod" -}}
{{- $node := last . }}
{{- $ := first . }}
{{- $servers := $.Values.servers }}
{{- $metrics := int (dig "metrics" "port" 0 $servers) }}
{{- $nodeDisks := default dict $servers.nodeDisks }}
{{- $disks := ternary (get $nodeDisks (toString $node)) $servers.disks (hasKey $nodeDisks (toString $node)) }}
{{- $parents := list }}
{{- range $disks }}
{{- if not (isAbs .) }}{{ fail (printf "the disk %s of %s needs an absolute path" . $node) }}{{ end }}
{{- $parents = append $parents (hasPrefix "/dev/" . | ternary "/dev" (include "capstan.diskParent" (clean .))) }}
{{- end }}
{{- $parents = uniq $parents -}}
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
{{- include "capstan.hostAccess" $ | nindent 0 }}
imagePullSecrets: {{ toJson $.Values.image.pullSecrets }}
terminationGracePeriodSeconds: 120
containers:
  - name: server
    image: {{ $.Values.image.repository }}:{{ include "capstan.serverTag" $ }}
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
    {{- include "capstan.unprivileged" $ | nindent 4 }}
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
