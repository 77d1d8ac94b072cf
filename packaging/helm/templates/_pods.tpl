{{/* The fields that the members' pods and the Jobs' pods share. */}}
{{- define "surus.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  {{- $restricted := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") "fsGroupChangePolicy" "OnRootMismatch" }}
  {{- mergeOverwrite $restricted (.Values.podSecurityContext | default dict) | toYaml | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- range $field := list "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $field }}
{{ dict $field . | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "surus.container" -}}
{{- $repository := required "set image.repository to an image that is built from docs/recipes/container" .Values.image.repository -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
{{- /* Helm reads a number in a file as a floating-point value. */ -}}
image: {{ printf "%s:%v" $repository (kindIs "float64" $tag | ternary (int64 $tag) $tag) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The variables that complete surus.yml for the member that PATRONI_NAME names. */}}
{{- define "surus.addresses" -}}
{{- $host := printf "$(PATRONI_NAME).%s" (include "surus.domain" .) -}}
- {name: PATRONI_RAFT_SELF_ADDR, value: "{{ $host }}:2380"}
- {name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: "{{ $host }}:8008"}
- {name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: "{{ $host }}:5432"}
{{- end }}

{{- define "surus.sidecarResources" -}}
{{ .Values.sidecarResources | default (dict "requests" (dict "cpu" "10m" "memory" "32Mi")) | toJson }}
{{- end }}

{{/* The number of bytes in a quantity. The API server changes its unit, for example from 1024Mi to 1Gi. */}}
{{- define "surus.bytes" -}}
{{- $unit := regexFind "[A-Za-z]*$" . }}
{{- $bytes := trimSuffix $unit . | float64 }}
{{- range until (get (dict "k" 1 "K" 1 "M" 2 "G" 3 "T" 4 "P" 5 "E" 6) (trimSuffix "i" $unit) | int) }}
{{- $bytes = mulf $bytes (hasSuffix "i" $unit | ternary 1024 1000) }}
{{- end }}
{{- eq $unit "m" | ternary (divf $bytes 1000) $bytes | ceil | int64 }}
{{- end }}

{{/* The mounts that the containers `postgres` and `backup` share. */}}
{{- define "surus.serverMounts" -}}
- {name: data, mountPath: /var/lib/postgresql}
# With `subPath`, a running member keeps its file. A new list of partners would otherwise ask for a restart.
- {name: config, mountPath: /etc/surus/surus.yml, subPath: surus.yml}
- {name: config, mountPath: /usr/local/lib/surus}
- {name: sockets, mountPath: /run/postgresql}
- {name: tmp, mountPath: /tmp}
{{- if .Values.backup.enabled }}
- {name: pgbackrest, mountPath: /etc/pgbackrest}
{{- if .Values.backup.existingSecret }}
- {name: pgbackrest-secret, mountPath: /etc/pgbackrest/conf.d}
{{- end }}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* Takes the chart's context and an argument of upgrade.sh, and defines the pod of that Job. */}}
{{- define "surus.jobPod" -}}
{{- $phase := last . }}
{{- with first . }}
{{- $name := include "surus.name" . }}
{{- with include "surus.podLabels" . | fromYaml -}}
metadata:
  labels: {{ toJson . }}
{{ end -}}
spec:
  {{- include "surus.pod" . | nindent 2 }}
  {{- with (.Values.affinity).nodeAffinity }}
  affinity: {nodeAffinity: {{ toJson . }}}
  {{- end }}
  restartPolicy: Never
  containers:
    - name: upgrade
      {{- include "surus.container" . | nindent 6 }}
      {{- /* Kubernetes expands `$(NAME)` and `$$` in arguments and variables. */}}
      command: [bash, -c, {{ .Files.Get "scripts/upgrade.sh" | replace "$" "$$" | toJson }}, upgrade.sh, {{ $phase }}]
      resources: {{ include "surus.sidecarResources" . }}
      env:
        - {name: PATRONI_NAME, value: {{ $name }}-0}
        {{- include "surus.addresses" . | nindent 8 }}
        - {name: CLUSTER, value: {{ $name | quote }}}
        - {name: NAMESPACE, value: {{ .Release.Namespace | quote }}}
        - {name: REPLICAS, value: "{{ int .Values.replicas }}"}
        - {name: PODS, value: {{ include "surus.member" . | sha256sum | quote }}}
        - {name: CONFIG, value: {{ include "surus.config" . | replace "$" "$$" | toJson }}}
      volumeMounts:
        - {name: config, mountPath: /etc/surus}
        - {name: passwords, mountPath: /run/secrets/passwords}
  # Argo CD runs the first Job before it creates these objects.
  volumes:
    - name: config
      configMap: {name: {{ $name | quote }}, defaultMode: 0440, optional: true}
    - name: passwords
      secret: {secretName: {{ include "surus.passwordsSecret" . | quote }}, defaultMode: 0440, optional: true}
{{- end }}
{{- end }}
