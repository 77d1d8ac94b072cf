#!/usr/bin/env bash
# Starts the daemon in the container `postgres`, unless the file `hold` exists in the volume.
set -euo pipefail
trap 'exit 0' TERM

expected=${PATRONI_RAFT_SELF_ADDR%:*}
actual=$(hostname --fqdn)
if [ "$actual" != "$expected" ]; then
    echo "ERROR: the name of this pod is $actual instead of $expected; set the value clusterDomain to ${actual#*.*.*.svc.}" >&2
    exit 1
fi

hold=/var/lib/postgresql/hold
[ ! -e $hold ] || echo "INFO: the daemon starts when $hold is removed" >&2
while [ -e $hold ]; do
    sleep 1
done

# The lock file outlives a killed container, and a new process may get the PID in it.
rm -f /run/postgresql/.s.PGSQL.*
exec surus-entrypoint run /etc/surus/surus.yml
