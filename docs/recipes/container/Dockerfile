# Adds Surus to the official PostgreSQL image. Put Surus's .deb into this directory before you build.
#
# Requirements in a restricted container:
# - Any UID, such as `user: 1000`: The UID can write to the volume, and owns any data in it. Keep the entry point, which
#   uses nss_wrapper to give the UID the name postgres. Under root, it gives the volume to postgres and continues as
#   that user.
# - Read-only root file system: /run/postgresql is writable, for example with `tmpfs: [/run/postgresql]` or an emptyDir.
#   `surus ctl edit-config` with an editor also needs /tmp.
# - Passwords in files: Your own /etc/surus/surus.yml has a `password_file` for each password. Mount a Kubernetes Secret
#   with `defaultMode: 0440`; `surus doctor` warns about the default mode, 0644.
# - fsGroup: At each start, Surus removes the group's excess permissions from the data directory and the server key in
#   it, postgresql.pgpass and raft.data_dir. Keep other private keys in a Secret, because PostgreSQL accepts group
#   access only to a key that root owns.
ARG POSTGRES_VERSION=18
FROM postgres:${POSTGRES_VERSION}

# Add extensions here, or a second major version such as `postgresql-18` for an upgrade.
ARG PACKAGES="pgbackrest ca-certificates"
RUN apt-get update && \
    DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends ${PACKAGES} && \
    rm -rf /var/lib/apt/lists/*

# The configuration contains no secret, and must be readable under any UID.
RUN --mount=type=bind,target=/context \
    install -D -m 644 /context/surus.yml /etc/surus/surus.yml && \
    install -m 755 /context/entrypoint.sh /usr/local/bin/surus-entrypoint && \
    dpkg --install /context/surus_*_"$(dpkg --print-architecture)".deb

# A UID without an entry in /etc/passwd has no home directory for the password file, and no name for psql to use.
ENV HOME=/var/lib/postgresql PGUSER=postgres
# This is `postgres`. Kubernetes accepts only a number with `runAsNonRoot`.
USER 999:999
STOPSIGNAL SIGTERM
# Surus replaces the image's entry point, so POSTGRES_PASSWORD and /docker-entrypoint-initdb.d have no effect.
ENTRYPOINT ["surus-entrypoint"]
CMD ["run", "/etc/surus/surus.yml"]
