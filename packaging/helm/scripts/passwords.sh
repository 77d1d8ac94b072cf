#!/usr/bin/env bash
# Puts the passwords of a changed Secret into effect. Runs in the container `postgres`.
#
#     passwords.sh wait     waits until this pod has the Secret's values, which are concatenated on standard input
#     passwords.sh apply    reloads the daemon, and on the primary first changes the passwords of the roles
set -euo pipefail
# The values are in the order of their keys.
export LC_ALL=C
cd /run/secrets/passwords

# `\password` sends only a verifier, which keeps the password out of the log. A standby may be unable to connect until
# its new password is set, so the commit must not wait for one.
set_password() {
    local password
    password=$(<"$2")
    PGOPTIONS='-c synchronous_commit=local' psql --no-psqlrc --quiet --command "\\password $1" \
        <<<"$password"$'\n'"$password" 2> >(sed -E 's/Enter (new password[^:]*|it again): *//g; /^$/d' >&2)
}

if [ "$1" = wait ]; then
    expected=$(cat)
    until [ "$(cat -- *)" = "$expected" ]; do
        [ $SECONDS -lt 300 ] || { echo "ERROR: $HOSTNAME has not received these passwords within 300 s" >&2; exit 1; }
        sleep 1
    done
    exit 0
fi

# A member whose PostgreSQL is stopped needs only the reload.
if pg_isready --quiet; then
    is_standby=$(psql --no-psqlrc --no-align --tuples-only --command 'SELECT pg_is_in_recovery()')
    if [ "$is_standby" = f ]; then
        set_password postgres superuser
        set_password replicator replication
        set_password rewinder rewind
        echo "Changed the passwords of the roles on $HOSTNAME"
    fi
fi
surus reload
