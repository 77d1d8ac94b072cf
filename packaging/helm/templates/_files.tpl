{{/* The part of surus.yml that a running member uses. A change replaces the pods. */}}
{{- define "surus.settings" -}}
scope: {{ include "surus.name" . | quote }}
restapi:
  listen: "*:8008"
  plain: reads
  authentication: {username: admin, password_file: /run/secrets/passwords/rest}
raft:
  data_dir: /var/lib/postgresql/surus
  bind_addr: "*:2380"
  password_file: /run/secrets/passwords/raft
  require_all_partners: true
  dynamic_address: true
watchdog: {mode: "off"}
postgresql:
  listen: "*:5432"
  data_dir: /var/lib/postgresql/main
  use_unix_socket: true
  authentication:
    superuser: {username: postgres, password_file: /run/secrets/passwords/superuser}
    replication: {username: replicator, password_file: /run/secrets/passwords/replication}
    rewind: {username: rewinder, password_file: /run/secrets/passwords/rewind}
  parameters:
    unix_socket_directories: /run/postgresql
{{- if .Values.backup.enabled }}
    archive_mode: "on"
    archive_command: pgbackrest --stanza=main archive-push %p
  recovery_conf:
    restore_command: pgbackrest --stanza=main archive-get %f "%p"
  create_replica_methods: [pgbackrest, basebackup]
  pgbackrest:
    command: pgbackrest --stanza=main --delta restore
    keep_data: true
    no_params: true
  callbacks:
    on_cutover: bash /usr/local/lib/surus/backup.sh
restore:
  args: --type={type} --target={target} --target-timeline=current --set={backup}
{{- end }}
{{- end }}

{{/* The part of surus.yml that applies only while the cluster is created or a member joins. */}}
{{- define "surus.creation" -}}
raft:
  partner_addrs:
    {{- range until (int .Values.replicas) }}
    - {{ include "surus.name" $ }}-{{ . }}.{{ include "surus.domain" $ }}:2380
    {{- end }}
bootstrap:
  initdb: [encoding: UTF8, locale: C.UTF-8, data-checksums, auth-local: peer, auth-host: scram-sha-256]
  dcs:
    {{- toYaml .Values.config | nindent 4 }}
  {{- if .Values.database.name }}
  post_bootstrap: bash /usr/local/lib/surus/create-database.sh {{ .Values.database.name }} {{ .Values.database.owner }}
  {{- end }}
{{- end }}

{{- define "surus.pgbackrest" -}}
[global]
{{- $defaults := dict "repo1-path" (printf "/%s/%s" .Release.Namespace (include "surus.name" .)) "expire-auto" "n" "start-fast" "y" "log-level-file" "off" "spool-path" "/tmp/spool" }}
{{- range $option, $value := mergeOverwrite $defaults .Values.backup.options }}
{{ $option }}={{ if kindIs "float64" $value }}{{ int64 $value }}{{ else }}{{ $value }}{{ end }}
{{- end }}

[main]
pg1-path=/var/lib/postgresql/main
pg1-socket-path=/run/postgresql
{{- end }}
