#!/usr/bin/env bash
# Creates the application's database and its owner, and runs the value `database.initSQL`. This is the cluster's
# `post_bootstrap` command. DATABASE may be empty.
#
#     create-database.sh DATABASE OWNER CONNINFO
set -euo pipefail

run() {
    psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 --set database="$1" --set owner="$2" "${@:4}" "$3"
}

if [ -n "$1" ]; then
    file=/run/secrets/database/password
    if [ ! -s $file ]; then
        echo "the Secret of the database is missing or lacks the key password; add the password of the role $2" >&2
        exit 1
    fi
    password=$(<$file)

    # A restored backup may have both objects. `\password` sends only a verifier, so no password is logged.
    run "$@" --file /dev/fd/3 <<<"$password"$'\n'"$password" 3<<'SQL'
SELECT format('CREATE ROLE %I LOGIN', :'owner') WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = :'owner') \gexec
\password :"owner"
SELECT format('CREATE DATABASE %I OWNER %I', :'database', :'owner')
    WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = :'database') \gexec
SQL
fi

sql=/usr/local/lib/surus/init.sql
[ ! -e $sql ] || run "$@" --command "\\connect ${1:-postgres}" --file $sql
