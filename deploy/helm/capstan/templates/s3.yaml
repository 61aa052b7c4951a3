{{- $s3 := .Values.s3 | default dict }}
{{- if $s3.replicas }}
{{- $self := list . "s3" }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "capstan.metadata" $self | nindent 2 }}
spec:
  replicas: {{ $s3.replicas }}
  selector:
    matchLabels: {{- include "capstan.labels" $self | nindent 6 }}
  template:
    metadata:
      labels: {{- include "capstan.labels" $self | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # they would look like settings
      nodeSelector: {{ toJson $s3.nodeSelector }}
      tolerations: {{ toJson $s3.tolerations }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
      initContainers: {{- include "capstan.linkConf" (list . "/run/capstan-key" $s3.resources) | nindent 8 }}
      containers:
        - name: gateway
          {{- include "capstan.image" . | nindent 10 }}
          args:
            - s3
            - serve
            - --conf=/etc/capstan/capstan.conf
            - --listen=:9000
            - --metrics-listen=:9283
            - --log-level={{ .Values.logLevel }}
            - {{ printf "--region=%s" ($s3.region | default "us-east-1") | quote }}
            {{- if $s3.tlsSecret }}
            - --tls-cert=/tls/tls.crt
            - --tls-key=/tls/tls.key
            {{- end }}
          ports:
            - {name: s3, containerPort: 9000}
            - {name: metrics, containerPort: 9283}
          readinessProbe:
            httpGet: {path: /_health, port: s3, scheme: {{ if $s3.tlsSecret }}HTTPS{{ else }}HTTP{{ end }}}
            periodSeconds: 5
            timeoutSeconds: 4
          {{- include "capstan.unprivileged" . | nindent 10 }}
          resources: {{ toJson $s3.resources }}
          volumeMounts:
            - {name: conf, mountPath: /etc/capstan}
            - {name: key, mountPath: /run/capstan-key, readOnly: true}
            {{- if $s3.tlsSecret }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
      volumes:
        - {name: conf, emptyDir: {}}
        - name: key
          secret:
            secretName: {{ required "s3.secret must name a Secret with a client key for the gateways" $s3.secret | quote }}
            items: [{key: capstan.conf, path: capstan.conf, mode: 0440}]
        {{- if $s3.tlsSecret }}
        - name: tls
          secret: {secretName: {{ quote $s3.tlsSecret }}, defaultMode: 0440}
        {{- end }}
---
apiVersion: v1
kind: Service
metadata: {{- include "capstan.metadata" $self | nindent 2 }}
spec:
  type: {{ $s3.serviceType | default "ClusterIP" }}
  selector: {{- include "capstan.labels" $self | nindent 4 }}
  ports:
    - {name: s3, port: 9000, targetPort: s3}
{{- if $s3.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "capstan.metadata" $self | nindent 2 }}
  {{- with .Values.servers.metrics.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "capstan.labels" $self | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
{{- end }}
{{- end }}
