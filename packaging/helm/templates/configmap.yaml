apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "surus.name" . | quote }}
  labels:
    {{- include "surus.labels" . | nindent 4 }}
data:
  surus.yml: |
    {{- include "surus.nodeFile" . | nindent 4 }}
  # The next upgrade's Job compares this checksum to find out whether the pods will be replaced.
  pods.sha256: {{ include "surus.member" . | sha256sum | quote }}
  {{- (.Files.Glob "scripts/{start,create-database,backup,passwords}.sh").AsConfig | nindent 2 }}
  {{- if and .Values.database.initSQL (not .Values.backup.restore) (not .Values.backup.restoreFrom) }}
  init.sql: {{ toJson .Values.database.initSQL }}
  {{- end }}
  {{- if .Values.backup.enabled }}
  pgbackrest.conf: |
    {{- include "surus.pgbackrest" . | nindent 4 }}
  {{- end }}
