{{- if not (or .Values.certs.secret .Values.insecure) }}
{{- fail "millrace: without certificates, anyone who can reach the cluster has full access. Provide certificates (certs.secret, see values.yaml), or set insecure: true" }}
{{- end }}
{{- $domain := include "millrace.domain" . }}
{{- $peers := list }}
{{- range $i := until (int (max 1 (min 16 .Values.replicas))) }}
{{- $peers = append $peers (printf "%s-%d.%s:7071" (include "millrace.name" $) $i $domain) }}
{{- end }}
{{- $scheme := ternary "HTTPS" "HTTP" (ne .Values.certs.secret "") }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "millrace.name" . }}
  labels: {{- include "millrace.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "millrace.name" . }}-peers
  # All start at once: after an outage of all, none could be ready alone. Updates still go pod by pod.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "millrace.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "millrace.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "millrace.name" . }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: millrace
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion | replace "+" "_" }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/bin/millrace-pod, start]
          args:
            - --name=$(POD_NAME)
            - --advertise=$(POD_NAME).{{ $domain }}
            {{- if .Values.certs.secret }}
            - --certs=/etc/millrace/certs
            - --tls={{ .Values.certs.mode }}
            {{- else }}
            - --insecure
            {{- end }}
            {{- if (.Values.encryptionKey).secret }}
            - --encryption-key-file=/etc/millrace/encryption/key
            {{- end }}
            {{- range $flag, $values := .Values.serve }}
            {{- range $value := ternary $values (list $values) (kindIs "slice" $values) }}
            {{- /* Helm reads numbers as floats, and would print a million as 1e+06. */}}
            - {{ printf "--%s=%s" $flag (ternary (toString $value) (toJson $value) (kindIs "string" $value)) | quote }}
            {{- end }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: MILLRACE_VOLUME
              value: /var/lib/millrace
            - name: MILLRACE_PEERS
              value: {{ join "," $peers }}
            {{- if .Values.adminPassword.secret }}
            - name: MILLRACE_ADMIN_PASSWORD_FILE
              value: /etc/millrace/admin/password
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: grpc, containerPort: 7070}
            - {name: gossip, containerPort: 7071}
            - {name: gossip-udp, containerPort: 7071, protocol: UDP}
            - {name: http, containerPort: 7080}
            - {name: postgresql, containerPort: 7432}
            - {name: kafka, containerPort: 9092}
          # Reading what a crash left may take minutes.
          startupProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              exec: {command: [/usr/bin/millrace-pod, stop]}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/millrace}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.certs.secret }}
            - {name: certs, mountPath: /etc/millrace/certs, readOnly: true}
            {{- end }}
            {{- if .Values.adminPassword.secret }}
            - {name: admin, mountPath: /etc/millrace/admin, readOnly: true}
            {{- end }}
            {{- if (.Values.encryptionKey).secret }}
            - {name: encryption, mountPath: /etc/millrace/encryption, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- if .Values.certs.secret }}
        - name: certs
          secret: {secretName: {{ .Values.certs.secret }}, defaultMode: 0440}
        {{- end }}
        {{- if .Values.adminPassword.secret }}
        - name: admin
          secret:
            secretName: {{ .Values.adminPassword.secret }}
            defaultMode: 0440
            items: [{key: {{ .Values.adminPassword.key }}, path: password}]
        {{- end }}
        {{- if (.Values.encryptionKey).secret }}
        - name: encryption
          secret:
            secretName: {{ .Values.encryptionKey.secret }}
            defaultMode: 0440
            items: [{key: {{ .Values.encryptionKey.key | default "key" }}, path: key}]
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "millrace.selector" . | nindent 20 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
