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

# Restarts the container when the values change before the cluster exists. The daemon keeps the file with which the
# container has started, so a wrong value could otherwise not be corrected. A member with data is never restarted.
follow_values() {
    until surus ctl wait leader --timeout 0 >/dev/null 2>&1; do
        if has_no_data && ! cmp --silent /etc/surus/surus.yml /usr/local/lib/surus/surus.yml; then
            echo "INFO: restarting with the changed values, because the cluster does not exist yet" >&2
            kill $$
            return
        fi
        sleep 5
    done
}

has_no_data() {
    ! compgen -G '/var/lib/postgresql/main/*' >/dev/null
}

if has_no_data; then
    follow_values &
fi

# The container `backup` writes this file again, unless the backups were disabled.
rm -f /var/lib/postgresql/surus/postgresql/last-backup
# The lock file outlives a killed container, and a new process may get the PID in it.
rm -f /run/postgresql/.s.PGSQL.*
exec surus-entrypoint run /etc/surus/surus.yml
