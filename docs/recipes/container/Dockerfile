# Adds Surus to the official PostgreSQL image. Put Surus's .deb into this directory before you build.
ARG POSTGRES_VERSION=18
FROM postgres:${POSTGRES_VERSION}

RUN --mount=type=bind,target=/context \
    dpkg --install /context/surus_*.deb && install -m 644 /context/surus.yml /etc/surus/

USER postgres
STOPSIGNAL SIGTERM
# Surus replaces the image's entry point, so POSTGRES_PASSWORD and /docker-entrypoint-initdb.d have no effect.
ENTRYPOINT ["surus"]
CMD ["run", "/etc/surus/surus.yml"]
