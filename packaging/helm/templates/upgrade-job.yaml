{{- $name := include "surus.name" . }}
{{- $replicas := int .Values.replicas }}
{{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" $replicas | int }}
{{- if gt $current (add1 $replicas) }}
{{- fail (printf "one upgrade cannot reduce replicas from %d to %d, because the remaining members may lack a majority or the last commits; set replicas=%d, and remove that member from the cluster before the next step" $current $replicas (sub $current 1)) }}
{{- end }}
# The Job runs before Helm changes the StatefulSet, so that its restarts never overlap with the replacement of pods.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-upgrade
  labels:
    {{- include "surus.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template:
    spec:
      {{- include "surus.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: upgrade
          {{- include "surus.container" . | nindent 10 }}
          {{- /* Kubernetes expands `$(NAME)` and `$$` in arguments and variables. */}}
          command: [bash, -c, {{ .Files.Get "scripts/upgrade.sh" | replace "$" "$$" | toJson }}]
          resources: {{ toJson .Values.sidecarResources }}
          env:
            - {name: PATRONI_NAME, value: {{ $name }}-0}
            {{- include "surus.addresses" . | nindent 12 }}
            - {name: CLUSTER, value: {{ $name | quote }}}
            - {name: REPLICAS, value: "{{ $replicas }}"}
            - {name: CONFIG, value: {{ toYaml .Values.config | replace "$" "$$" | toJson }}}
          volumeMounts:
            - {name: config, mountPath: /etc/surus}
            - {name: passwords, mountPath: /run/secrets/passwords}
      volumes:
        {{- include "surus.configVolumes" . | nindent 8 }}
