{{/* The fields that the members' pods and the Job's pod share. */}}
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
image: {{ printf "%s:%v" $repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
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

{{- define "surus.configVolumes" -}}
- name: config
  configMap: {name: {{ include "surus.name" . | quote }}, defaultMode: 0440}
- name: passwords
  secret: {secretName: {{ include "surus.passwordsSecret" . | quote }}, defaultMode: 0440}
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
