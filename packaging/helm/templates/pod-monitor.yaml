{{- if (.Values.podMonitor).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "surus.name" . | quote }}
  labels:
    {{- merge dict (.Values.podMonitor.labels | default dict) (include "surus.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "surus.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: rest
      # The supplied alert rules expect this name.
      relabelings: [{action: replace, targetLabel: job, replacement: surus}]
{{- end }}
