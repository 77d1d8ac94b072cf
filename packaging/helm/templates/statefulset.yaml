{{- $name := include "surus.name" . }}
{{- $replicas := int .Values.replicas }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $working := min .spec.replicas (dig "status" "readyReplicas" 0 .) }}
{{- if gt $working (add1 $replicas) }}
{{- fail (printf "one upgrade cannot reduce replicas from %d to %d, because the remaining members may lack a majority or the last commits; set replicas=%d, and remove that member from the cluster before the next step" $working $replicas (sub $working 1)) }}
{{- end }}
{{- $old := (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- $new := $.Values.storage.size }}
{{- if ne (include "surus.bytes" $old) (include "surus.bytes" $new) }}
{{- $kubectl := printf "kubectl --namespace %s" $.Release.Namespace }}
{{- $claims := list }}
{{- range until (int .spec.replicas) }}
{{- $claims = append $claims (printf "data-%s-%d" $name .) }}
{{- end }}
{{- $patch := dict "spec" (dict "resources" (dict "requests" (dict "storage" $new))) | toJson }}
{{- fail (printf "Kubernetes cannot change storage.size from %s to %s in a StatefulSet, and cannot shrink a volume; to enlarge the volumes without a restart, run `%s patch pvc %s --patch '%s' && %s delete statefulset %s --cascade=orphan`, and repeat the upgrade" $old $new $kubectl (join " " $claims) $patch $kubectl $name) }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "surus.labels" . | nindent 4 }}
spec:
  replicas: {{ $replicas }}
  serviceName: {{ $name }}-pods
  # No member becomes ready without the others.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "surus.selector" . | nindent 6 }}
  template:
    {{- include "surus.member" . | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ .Values.storage.size }}}}
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
