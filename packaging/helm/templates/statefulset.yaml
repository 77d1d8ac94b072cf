{{- $name := include "surus.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "surus.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-pods
  # No member becomes ready without the others.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "surus.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "surus.selector" . | nindent 8 }}
      annotations:
        {{- $files := list (include "surus.settings" .) (omit .Values.nodeConfig "bootstrap") (.Files.Get "scripts/backup.sh") }}
        {{- $own := dict "kubectl.kubernetes.io/default-container" "postgres" "surus/files" (toJson $files | sha256sum) }}
        {{- merge $own .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "surus.pod" . | nindent 6 }}
      serviceAccountName: {{ $name | quote }}
      # SIGTERM makes a primary hand over. A running pod cannot extend this period, and Surus
      # itself ends a shutdown that makes no progress.
      terminationGracePeriodSeconds: 86400
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" .Values.topologyKey "labelSelector" (dict "matchLabels" (include "surus.selector" . | fromYaml)) }}
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $term }}}]
          {{- end }}
      containers:
        # There is no liveness probe, because a restart would end the sessions that a stall spares.
        - name: postgres
          {{- include "surus.container" . | nindent 10 }}
          command: [bash, /usr/local/lib/surus/start.sh]
          resources: {{ toJson .Values.resources }}
          env:
            - {name: PATRONI_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            {{- include "surus.addresses" . | nindent 12 }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: postgresql, containerPort: 5432}
            - {name: rest, containerPort: 8008}
            - {name: raft, containerPort: 2380}
          readinessProbe:
            httpGet: {path: /readiness, port: rest}
            periodSeconds: 2
            timeoutSeconds: 2
          volumeMounts:
            {{- include "surus.serverMounts" . | nindent 12 }}
            - {name: shm, mountPath: /dev/shm}
            - {name: passwords, mountPath: /run/secrets/passwords}
            {{- if .Values.database.name }}
            - {name: database, mountPath: /run/secrets/database}
            {{- end }}
        - name: services
          {{- include "surus.container" . | nindent 10 }}
          command: [surus, kubernetes, --namespace={{ .Release.Namespace }}, --pod=$(POD), --service={{ $name }}-rw]
          resources: {{ toJson .Values.sidecarResources }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          volumeMounts:
            - {name: token, mountPath: /run/secrets/kubernetes.io/serviceaccount}
            # The file `hold` can be created from here even if the container `postgres` keeps exiting.
            - {name: data, mountPath: /var/lib/postgresql}
        {{- if .Values.backup.enabled }}
        - name: backup
          {{- include "surus.container" . | nindent 10 }}
          command: [bash, /usr/local/lib/surus/backup.sh, schedule, "{{ .Values.backup.intervalHours }}", "{{ .Values.backup.fullIntervalHours }}"]
          resources: {{ toJson .Values.sidecarResources }}
          env: {{ toJson .Values.env }}
          volumeMounts:
            {{- include "surus.serverMounts" . | nindent 12 }}
        {{- end }}
      volumes:
        {{- include "surus.configVolumes" . | nindent 8 }}
        - {name: sockets, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
        # Parallel queries need more shared memory than the default of 64 MB.
        - {name: shm, emptyDir: {medium: Memory}}
        - name: token
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        {{- if .Values.database.name }}
        # Only the creation of the cluster needs this Secret.
        - name: database
          secret: {secretName: {{ include "surus.databaseSecret" . | quote }}, defaultMode: 0440, optional: true}
        {{- end }}
        {{- if .Values.backup.enabled }}
        - name: pgbackrest
          configMap: {name: {{ $name | quote }}, items: [{key: pgbackrest.conf, path: pgbackrest.conf}]}
        {{- with .Values.backup.existingSecret }}
        - name: pgbackrest-secret
          secret: {secretName: {{ . | quote }}, defaultMode: 0440}
        {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ .Values.storage.size }}}}
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
