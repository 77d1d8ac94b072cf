{{- /* The Secrets outlive the release, as the volumes do. `lookup` finds nothing under `helm template`. */}}
{{- $name := include "surus.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $hasVolumes := lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $name) }}

{{- $secretName := include "surus.passwordsSecret" . }}
{{- $secret := lookup "v1" "Secret" $namespace $secretName }}
{{- /*
Without an API server, each rendering has new passwords, which must not replace those in use. With an API server, the
lookup of a list has a result even if the namespace does not exist yet.
*/}}
{{- $isOffline := not (or $secret (lookup "v1" "Secret" $namespace "")) }}
{{- $keys := list "raft" "rest" "superuser" "replication" "rewind" }}
{{- range $keys }}
{{- if and $secret (not (dig "data" . "" $secret)) }}
{{- fail (printf "the Secret %s lacks the key %s; it needs the keys %s" $secretName . (join ", " $keys)) }}
{{- end }}
{{- end }}
{{- if not .Values.passwords.existingSecret }}
{{- if and $hasVolumes (not $secret) }}
{{- fail (printf "the volume claim data-%s-0 exists, but the Secret %s with the passwords of its data does not; restore that Secret, or set passwords.existingSecret; to discard the data instead, run `kubectl delete pvc -l app.kubernetes.io/name=surus,app.kubernetes.io/instance=%s`" $name $secretName $name) }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secretName | quote }}
  labels:
    {{- include "surus.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false
{{- if $isOffline }}
immutable: true
{{- end }}
data:
  {{- range $keys }}
  {{ . }}: {{ dig "data" . (randAlphaNum 32 | b64enc) $secret | quote }}
  {{- end }}
{{- end }}

{{- if .Values.database.name }}
{{- $database := .Values.database }}
{{- if regexMatch "^(postgres|replicator|rewinder|public|none|pg_.*)$" $database.owner }}
{{- fail (printf "the role name %s is reserved; choose another database.owner" $database.owner) }}
{{- end }}
{{- $secretName = include "surus.databaseSecret" . }}
{{- $secret = lookup "v1" "Secret" $namespace $secretName }}
{{- if and $secret (not (dig "data" "password" "" $secret)) }}
{{- fail (printf "the Secret %s lacks the key password; add the password of the role %s" $secretName $database.owner) }}
{{- end }}
{{- if not $database.existingSecret }}
{{- $names := dict "dbname" (b64enc $database.name) "username" (b64enc $database.owner) }}
{{- if and $hasVolumes (ne (toJson $names) (toJson (pick ($secret.data | default dict) "dbname" "username"))) }}
{{- fail (printf "the cluster has data, but the Secret %s does not describe the database %s with the owner %s; the chart creates a database only in a new cluster, so restore the earlier values of `database` and that Secret, or set database.name to an empty string" $secretName $database.name $database.owner) }}
{{- end }}
{{- $password := dig "data" "password" (randAlphaNum 32 | b64enc) $secret | b64dec }}
{{- $host := printf "%s-rw.%s.svc.%s" $name $namespace .Values.clusterDomain }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secretName | quote }}
  labels:
    {{- include "surus.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false
{{- if $isOffline }}
immutable: true
{{- end }}
data:
  {{- toYaml $names | nindent 2 }}
  password: {{ b64enc $password | quote }}
  host: {{ b64enc $host | quote }}
  port: {{ b64enc "5432" | quote }}
  uri: {{ printf "postgresql://%s:%s@%s:5432/%s" $database.owner (urlquery $password | replace "+" "%20") $host $database.name | b64enc | quote }}
{{- end }}
{{- end }}
