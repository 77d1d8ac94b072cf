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
{{- if (.Values.tls).existingSecret }}
    ssl: "on"
    ssl_cert_file: /run/secrets/surus-tls/tls.crt
    ssl_key_file: /run/secrets/surus-tls/tls.key
{{- end }}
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
    {{- include "surus.config" . | nindent 4 }}
  {{- if or .Values.database.name .Values.database.initSQL }}
  post_bootstrap: bash /usr/local/lib/surus/create-database.sh {{ .Values.database.name | default "''" }} {{ .Values.database.owner }}
  {{- end }}
  {{- if or .Values.backup.restore .Values.backup.restoreFrom }}
  {{- if not .Values.backup.enabled }}
  {{- fail "backup.restore and backup.restoreFrom need the repository; also set backup.enabled and backup.options" }}
  {{- end }}
  method: pgbackrest
  pgbackrest:
    {{- with .Values.backup.restoreFrom }}
    {{- if eq (clean .) (include "surus.repositoryPath" $ | clean) }}
    {{- fail (printf "the clone would write to its source %s; set backup.options.repo1-path to an unused path" .) }}
    {{- end }}
    command: {{ printf "bash /usr/local/lib/surus/backup.sh clone %s" (clean .) | quote }}
    {{- else }}
    command: pgbackrest --stanza=main restore
    {{- end }}
    keep_existing_recovery_conf: true
    no_params: true
  {{- end }}
{{- end }}

{{- define "surus.nodeFile" -}}
{{- $file := mergeOverwrite (include "surus.settings" . | fromYaml) (include "surus.creation" . | fromYaml) (deepCopy (.Values.nodeConfig | default dict)) }}
{{- include "surus.completeRules" (list $file.postgresql .Values.pgHba) }}
{{- if and .Values.backup.enabled $file.bootstrap }}
{{- $next := $file.bootstrap.post_bootstrap | default $file.bootstrap.post_init | default "true" }}
{{- $_ := set $file.bootstrap "post_bootstrap" (printf "bash /usr/local/lib/surus/backup.sh check %s" $next) }}
{{- end }}
{{- toYaml $file }}
{{- end }}

{{/* The dynamic configuration. */}}
{{- define "surus.config" -}}
{{- $config := deepCopy (.Values.config | default dict) }}
{{- $postgresql := $config.postgresql | default dict }}
{{- if and .Values.pgHba (not $postgresql.pg_hba) }}
{{- fail "pgHba adds rules to config.postgresql.pg_hba, which is empty; put the rules into that list" }}
{{- end }}
{{- include "surus.completeRules" (list $postgresql .Values.pgHba) }}
{{- $parameters := $postgresql.parameters | default dict }}
{{- if and .Values.backup.enabled (not (hasKey $parameters "archive_timeout")) }}
{{- $_ := set $config "postgresql" (set $postgresql "parameters" (set $parameters "archive_timeout" 300)) }}
{{- end }}
{{- toYaml $config }}
{{- end }}

{{/*
Takes a section `postgresql` and additional rules, and prepends these rules to each pg_hba list of the section. It then
prepends a rule for each login of Surus that the list does not admit. A rule of the user for such a login is respected,
because it may require TLS or name a network.
*/}}
{{- define "surus.completeRules" -}}
{{- $section := first . | default dict }}
{{- $added := last . | default list }}
{{- $logins := list
  (list "local" "all|postgres|sameuser" "postgres" "local all postgres peer")
  (list "host[a-z]*" "replication" "replicator" "host replication replicator all scram-sha-256")
  (list "host[a-z]*" "all|postgres" "rewinder" "host postgres rewinder all scram-sha-256") }}
{{- range $key := list "pg_hba" "pg_hba_primary" "pg_hba_replica" "pg_hba_standby_leader" }}
{{- $rules := get $section $key }}
{{- if and $rules (kindIs "slice" $rules) }}
{{- $rules = concat $added $rules }}
{{- $missing := list }}
{{- range $login := $logins }}
{{- $pattern := printf `^\s*%s\s+(\S*,)?"?(%s)"?(,\S*)?\s+(\S*,)?"?(all|%s)"?(,\S*)?\s` (index $login 0) (index $login 1) (index $login 2) }}
{{- $verdict := "" }}
{{- range $rules }}
{{- $rule := regexReplaceAll "#.*" (toString .) "" }}
{{- if or $verdict (not (regexMatch $pattern $rule)) (regexMatch `\s(127\.\S+|::1(/128)?|localhost|samehost|samenet)\s` $rule) }}
{{- else if not (regexMatch `\sreject\s*$` $rule) }}
{{- $verdict = "admitted" }}
{{- else if regexMatch `^\s*(local\s|host\s+\S+\s+\S+\s+(all|\S+/0)\s)` $rule }}
{{- $verdict = "rejected" }}
{{- end }}
{{- end }}
{{- if ne $verdict "admitted" }}
{{- $missing = append $missing (last $login) }}
{{- end }}
{{- end }}
{{- $_ := set $section $key (concat $missing $rules) }}
{{- end }}
{{- end }}
{{- end }}

{{/* The path to which this release writes its WAL and backups. */}}
{{- define "surus.repositoryPath" -}}
{{ get (.Values.backup.options | default dict) "repo1-path" | default (printf "/%s/%s" .Release.Namespace (include "surus.name" .)) }}
{{- end }}

{{- define "surus.pgbackrest" -}}
[global]
{{- $defaults := dict "repo1-path" (include "surus.repositoryPath" .) "expire-auto" "n" "start-fast" "y" "log-level-file" "off" "spool-path" "/tmp/spool" }}
{{- range $option, $value := mergeOverwrite $defaults (.Values.backup.options | default dict) }}
{{ $option }}={{ if kindIs "float64" $value }}{{ int64 $value }}{{ else if kindIs "bool" $value }}{{ ternary "y" "n" $value }}{{ else }}{{ $value }}{{ end }}
{{- end }}

[main]
pg1-path=/var/lib/postgresql/main
pg1-socket-path=/run/postgresql
{{- end }}
