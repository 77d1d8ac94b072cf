{{/*
The name of the cluster. Kubernetes appends a hash of up to 11 characters to a StatefulSet's name in a label of 63.
The limit also keeps a member's name within the 63 characters of a replication slot.
*/}}
{{- define "surus.name" -}}
{{- $name := .Values.name | default .Release.Name -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) -}}
{{- fail (printf "%q cannot be the name of a cluster; set the value `name` to at most 52 lowercase letters, digits and hyphens that start with a letter" $name) -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{/* The DNS domain of the members' pods. */}}
{{- define "surus.domain" -}}
{{ include "surus.name" . }}-pods.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "surus.passwordsSecret" -}}
{{ .Values.passwords.existingSecret | default (printf "%s-passwords" (include "surus.name" .)) }}
{{- end }}

{{- define "surus.databaseSecret" -}}
{{ .Values.database.existingSecret | default (printf "%s-app" (include "surus.name" .)) }}
{{- end }}

{{/* The labels that select the members' pods. */}}
{{- define "surus.selector" -}}
app.kubernetes.io/name: surus
app.kubernetes.io/instance: {{ include "surus.name" . | quote }}
{{- end }}

{{- define "surus.labels" -}}
{{ include "surus.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The user's labels of all pods. */}}
{{- define "surus.podLabels" -}}
{{ merge dict (.Values.podLabels | default dict) (.Values.commonLabels | default dict) | toYaml }}
{{- end }}
