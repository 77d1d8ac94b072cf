apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "surus.name" . | quote }}
  labels:
    {{- include "surus.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "surus.selector" . | nindent 6 }}
