{{- $name := include "surus.name" . }}
# Gives each member a DNS name. A member must be reachable in order to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-pods
  labels:
    {{- include "surus.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "surus.selector" . | nindent 4 }}
  ports:
    - {name: postgresql, port: 5432}
    - {name: rest, port: 8008}
    - {name: raft, port: 2380}
---
# The primary's sidecar sets the selector, which `helm upgrade` therefore preserves. The Service does not wait for the
# readiness probe, and keeps a suspended primary.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-rw
  labels:
    {{- include "surus.labels" . | nindent 4 }}
  {{- with ((.Values.services).rw).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- with ((.Values.services).rw).type }}
  type: {{ . }}
  {{- end }}
  publishNotReadyAddresses: true
  ports:
    - {name: postgresql, port: 5432}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-ro
  labels:
    {{- include "surus.labels" . | nindent 4 }}
  {{- with ((.Values.services).ro).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- with ((.Values.services).ro).type }}
  type: {{ . }}
  {{- end }}
  selector:
    {{- include "surus.selector" . | nindent 4 }}
    surus/role: replica
  ports:
    - {name: postgresql, port: 5432}
