{{- $name := include "surus.name" . }}
{{- $namespace := .Release.Namespace }}
{{- /* An installation on kept volumes continues a cluster, whose configuration may differ from the values. */}}
{{- $hasVolumes := lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $name) }}
{{- $hooks := dict "before" "pre-upgrade,pre-rollback" "after" (printf "%spost-upgrade,post-rollback" (empty $hasVolumes | ternary "" "post-install,")) }}
{{- /* Every namespace has this ConfigMap, and `lookup` finds nothing under `helm template`. */}}
{{- $runsHooks := or .Release.IsUpgrade (lookup "v1" "ConfigMap" $namespace "kube-root-ca.crt") }}
{{- range $phase, $job := dict "before" "upgrade" "after" "configure" }}
{{- $pod := include "surus.jobPod" (list $ $phase) }}
{{- $job = printf "%s-%s" $name $job }}
{{- if not $runsHooks }}
{{- /* `kubectl apply` cannot change a Job, so other values need another name. */}}
{{- $job = printf "%s-%s" (trunc 54 $job | trimAll "-") (sha256sum $pod | trunc 8) }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $job }}
  labels:
    {{- include "surus.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ get $hooks $phase }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  {{- if not $runsHooks }}
  # Argo CD would wait forever for a pod with a wrong image. A rolling restart continues without the Job.
  activeDeadlineSeconds: 1800
  {{- end }}
  ttlSecondsAfterFinished: 86400
  template:
    {{- $pod | nindent 4 }}
{{- end }}
