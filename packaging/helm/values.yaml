# See docs/kubernetes.md in Surus's manual.

# The name of the cluster and the prefix of all objects. The default is the name of the release.
name: ""
# The number of members. One upgrade can remove only one member.
replicas: 3

image:
  # An image that is built from docs/recipes/container. Required.
  repository: ""
  # The default is the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  # The names of Secrets with the registry's credentials.
  pullSecrets: []

# The DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local

# Each member's volume. The class cannot change later, and the manual shows how to raise the size.
storage:
  size: 10Gi
  # The default is the default StorageClass.
  className: ""

# The application's database and its owner. They are created together with the cluster, unless `name` is empty.
database:
  name: app
  owner: app
  # A Secret with the key `password`. Without it, the chart creates the Secret NAME-app.
  existingSecret: ""
  # SQL that the superuser runs once in that database, or else in `postgres`. It is skipped after a restore. It is
  # stored in a ConfigMap, so it must contain no password.
  initSQL: ""

passwords:
  # A Secret with the keys raft, rest, superuser, replication and rewind. Without it, the chart creates the Secret
  # NAME-passwords. Another Secret must have the same passwords; the manual shows how to change them.
  existingSecret: ""

tls:
  # A Secret with the keys tls.crt and tls.key, such as one of cert-manager. PostgreSQL uses it instead of a generated certificate.
  existingSecret: ""

# The dynamic configuration. Each `helm upgrade` replaces the cluster's dynamic configuration with this one.
config:
  synchronous_mode: quorum
  postgresql:
    use_pg_rewind: true
    parameters:
      password_encryption: scram-sha-256
    # `samenet` would exclude the pods on other nodes. The chart adds missing rules for Surus's own logins.
    pg_hba:
      - local all all peer
      - host replication replicator all scram-sha-256
      - host all all all scram-sha-256

# Rules that precede those of config.postgresql.pg_hba. The roles replicator and rewinder log in with passwords, so
# a rule with another method, such as cert, must not match them.
pgHba: []

# Keys that are merged into each member's configuration file, such as `log` or `bootstrap.initdb`.
nodeConfig: {}

# WAL archiving and scheduled backups with pgBackRest. The default of the parameter archive_timeout becomes 5 minutes.
backup:
  enabled: false
  # Creates the cluster from its own repository instead of with initdb, and continues to write there. This has no effect
  # on an existing cluster.
  restore: false
  # Creates the cluster as a clone of the release with this repo1-path, such as /NAMESPACE/NAME. That path is only read,
  # and the clone's own repository must be empty. This overrides `restore`, and has no effect on an existing cluster.
  restoreFrom: ""
  # Options for the section [global] of pgbackrest.conf. The default of repo1-path is /NAMESPACE/NAME.
  options:
    repo1-type: s3
    repo1-retention-full-type: time
    repo1-retention-full: 14
  # A Secret that is mounted at /etc/pgbackrest/conf.d. pgBackRest reads the keys whose names end with `.conf`.
  existingSecret: ""
  # The primary takes a backup when the last one is older than this.
  intervalHours: 24
  # It takes a full backup when the last full one is older than this.
  fullIntervalHours: 168

# The Services NAME-rw and NAME-ro. The default type is ClusterIP.
services:
  rw: {type: "", annotations: {}}
  ro: {type: "", annotations: {}}

serviceAccount:
  annotations: {}

# A PodMonitor for the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}

# `required` places the members in different failure domains. `preferred` allows more members than domains.
antiAffinity: required
topologyKey: kubernetes.io/hostname
# Further rules. The chart adds that of `antiAffinity`.
affinity: {}
# The default `labelSelector` of a constraint selects the members.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""

# The pause between two pods of an update. It lets DNS caches learn the new address of the updated pod.
minReadySeconds: 30

# Any IDs work. Set them to null if the platform assigns them.
podSecurityContext:
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
podAnnotations: {}
podLabels: {}
# Labels of all objects, except the volume claims.
commonLabels: {}

# The resources of the container `postgres`, and those of each other container. If they are empty, `postgres` requests
# 100m of CPU and 256Mi of memory, and each other container 10m and 32Mi.
resources: {}
sidecarResources: {}

# Additions to the containers `postgres` and `backup`.
env: []
extraVolumes: []
extraVolumeMounts: []

# Further containers of the members' pods, such as postgres_exporter. Each must exit on SIGTERM, or else it keeps a
# stopped member's pod for the grace period of 24 hours. The first process of a container ignores that signal unless it
# has a handler, so start a program such as tail with `[bash, -c, "trap exit TERM; tail -F FILE & wait"]`.
extraContainers: []
initContainers: []
