# Adds Surus to the official PostgreSQL image. Put Surus's .deb into this directory before you build.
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
