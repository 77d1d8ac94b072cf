{{/* The definition of the members' pods. A change replaces them. */}}
{{- define "surus.member" -}}
{{- $name := include "surus.name" . -}}
metadata:
  labels:
    {{- merge (include "surus.selector" . | fromYaml) (include "surus.podLabels" . | fromYaml) | toYaml | nindent 4 }}
  annotations:
    {{- $file := omit (include "surus.nodeFile" . | fromYaml) "bootstrap" }}
    {{- $_ := unset $file.raft "partner_addrs" }}
    {{- $files := list $file (.Files.Get "scripts/backup.sh") }}
    {{- $own := dict "kubectl.kubernetes.io/default-container" "postgres" "surus/files" (toJson $files | sha256sum) }}
    {{- merge $own (.Values.podAnnotations | default dict) | toYaml | nindent 4 }}
spec:
  {{- include "surus.pod" . | nindent 2 }}
  serviceAccountName: {{ $name | quote }}
  # SIGTERM makes a primary hand over. A running pod cannot extend this period, and Surus
  # itself ends a shutdown that makes no progress.
  terminationGracePeriodSeconds: 86400
  affinity: {{ include "surus.affinity" . }}
  {{- with .Values.topologySpreadConstraints }}
  topologySpreadConstraints:
    {{- range . }}
    - {{ merge (deepCopy .) (hasKey . "labelSelector" | ternary dict (dict "labelSelector" (dict "matchLabels" (include "surus.selector" $ | fromYaml)))) | toJson }}
    {{- end }}
  {{- end }}
  {{- with .Values.initContainers }}
  initContainers: {{ toJson . }}
  {{- end }}
  containers:
    # There is no liveness probe, because a restart would end the sessions that a stall spares.
    - name: postgres
      {{- include "surus.container" . | nindent 6 }}
      command: [bash, /usr/local/lib/surus/start.sh]
      resources: {{ .Values.resources | default (dict "requests" (dict "cpu" "100m" "memory" "256Mi")) | toJson }}
      env:
        - {name: PATRONI_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        {{- include "surus.addresses" . | nindent 8 }}
        {{- with .Values.env }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - {name: postgresql, containerPort: 5432}
        - {name: rest, containerPort: 8008}
        - {name: raft, containerPort: 2380}
      readinessProbe:
        httpGet: {path: /readiness, port: rest}
        periodSeconds: 2
        timeoutSeconds: 2
      volumeMounts:
        {{- include "surus.serverMounts" . | nindent 8 }}
        - {name: shm, mountPath: /dev/shm}
        - {name: passwords, mountPath: /run/secrets/passwords}
        {{- if .Values.database.name }}
        - {name: database, mountPath: /run/secrets/database}
        {{- end }}
        {{- if (.Values.tls).existingSecret }}
        - {name: surus-tls, mountPath: /run/secrets/surus-tls}
        {{- end }}
    - name: services
      {{- include "surus.container" . | nindent 6 }}
      command: [surus, kubernetes, --namespace={{ .Release.Namespace }}, --pod=$(POD), --service={{ $name }}-rw]
      # A primary that stops serves clients until its checkpoint ends, so the sidecar must outlast the daemon.
      lifecycle:
        preStop:
          exec: {command: [bash, -c, "while (: <>/dev/tcp/127.0.0.1/8008) 2>/dev/null; do sleep 0.5; done"]}
      resources: {{ include "surus.sidecarResources" . }}
      env:
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
      volumeMounts:
        - {name: token, mountPath: /run/secrets/kubernetes.io/serviceaccount}
        # The file `hold` can be created from here even if the container `postgres` keeps exiting.
        - {name: data, mountPath: /var/lib/postgresql}
    {{- if .Values.backup.enabled }}
    - name: backup
      {{- include "surus.container" . | nindent 6 }}
      command: [bash, /usr/local/lib/surus/backup.sh, schedule, "{{ int .Values.backup.intervalHours }}", "{{ int .Values.backup.fullIntervalHours }}"]
      resources: {{ include "surus.sidecarResources" . }}
      env: {{ toJson .Values.env }}
      volumeMounts:
        {{- include "surus.serverMounts" . | nindent 8 }}
    {{- end }}
    {{- with .Values.extraContainers }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  volumes:
    - name: config
      configMap: {name: {{ $name | quote }}, defaultMode: 0440}
    - name: passwords
      secret: {secretName: {{ include "surus.passwordsSecret" . | quote }}, defaultMode: 0440}
    - {name: sockets, emptyDir: {}}
    - {name: tmp, emptyDir: {}}
    # Parallel queries need more shared memory than the default of 64 MB.
    - {name: shm, emptyDir: {medium: Memory}}
    - name: token
      projected:
        sources:
          - serviceAccountToken: {path: token}
          - configMap: {name: kube-root-ca.crt}
    {{- if .Values.database.name }}
    # Only the creation of the cluster needs this Secret.
    - name: database
      secret: {secretName: {{ include "surus.databaseSecret" . | quote }}, defaultMode: 0440, optional: true}
    {{- end }}
    {{- with (.Values.tls).existingSecret }}
    - name: surus-tls
      secret: {secretName: {{ . | quote }}, defaultMode: 0440}
    {{- end }}
    {{- if .Values.backup.enabled }}
    - name: pgbackrest
      configMap: {name: {{ $name | quote }}, items: [{key: pgbackrest.conf, path: pgbackrest.conf}]}
    {{- with .Values.backup.existingSecret }}
    - name: pgbackrest-secret
      secret: {secretName: {{ . | quote }}, defaultMode: 0440}
    {{- end }}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}

{{/* The value `affinity`, with the rule that separates the members. */}}
{{- define "surus.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) }}
{{- $rules := $affinity.podAntiAffinity | default dict }}
{{- $rule := dict "topologyKey" .Values.topologyKey "labelSelector" (dict "matchLabels" (include "surus.selector" . | fromYaml)) }}
{{- if ne .Values.antiAffinity "required" }}
{{- $rule = dict "weight" 100 "podAffinityTerm" $rule }}
{{- end }}
{{- $key := printf "%sDuringSchedulingIgnoredDuringExecution" (eq .Values.antiAffinity "required" | ternary "required" "preferred") }}
{{- $_ := set $rules $key (prepend (get $rules $key | default list) $rule) }}
{{- set $affinity "podAntiAffinity" $rules | toJson }}
{{- end }}
