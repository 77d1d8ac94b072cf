apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "surus.name" . | quote }}
  labels:
    {{- include "surus.labels" . | nindent 4 }}
data:
  surus.yml: |
    {{- mergeOverwrite (include "surus.settings" . | fromYaml) (include "surus.creation" . | fromYaml) (deepCopy .Values.nodeConfig) | toYaml | nindent 4 }}
  {{- (.Files.Glob "scripts/{start,create-database,backup}.sh").AsConfig | nindent 2 }}
  {{- if .Values.backup.enabled }}
  pgbackrest.conf: |
    {{- include "surus.pgbackrest" . | nindent 4 }}
  {{- end }}
