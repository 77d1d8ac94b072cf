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

# Each member's volume. Kubernetes does not allow changing these values later.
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

passwords:
  # A Secret with the keys raft, rest, superuser, replication and rewind. Without it, the chart creates the Secret
  # NAME-passwords.
  existingSecret: ""

# The dynamic configuration. Each `helm upgrade` replaces the cluster's dynamic configuration with this one.
config:
  synchronous_mode: "on"
  postgresql:
    use_pg_rewind: true
    parameters:
      password_encryption: scram-sha-256
    # `samenet` would exclude the pods on other nodes.
    pg_hba:
      - local all all peer
      - host replication replicator all scram-sha-256
      - host all all all scram-sha-256

# Keys that are merged into each member's configuration file, such as `log` or `bootstrap.initdb`.
nodeConfig: {}

# WAL archiving and scheduled backups with pgBackRest.
backup:
  enabled: false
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

# `required` places the members in different failure domains. `preferred` allows more members than domains.
antiAffinity: required
topologyKey: kubernetes.io/hostname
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

# The resources of the container `postgres`, and those of each other container.
resources: {}
sidecarResources: {}

# Additions to the containers `postgres` and `backup`, such as a Secret with a TLS certificate.
env: []
extraVolumes: []
extraVolumeMounts: []
