#!/bin/sh
# Installs the files of this directory with their owners and modes, and starts the services. It can be run again.
#
#     sudo ./install                           on this host
#     ./install [SSH-OPTION...] [USER@]HOST    over SSH; USER is root, or can use sudo without a password
set -eu
umask 022
here=$(dirname "$0")

if [ $# -gt 0 ]; then
    tar -C "$here" -cf - . | ssh "$@" 'sh -ec '\''
        copy=$(mktemp -d)
        trap "rm -rf $copy" EXIT
        tar -C "$copy" --no-same-owner -xf -
        if [ "$(id -u)" = 0 ]; then sh "$copy/install"; else sudo -n sh "$copy/install"; fi'\'
    exit
fi

fail() {
    echo "Error: $*" >&2
    exit 1
}

need() {
    command -v "$1" >/dev/null || fail "$1 is not installed on this host; install the package ${2:-$1}"
}

# put OWNER GROUP MODE PATH
put() {
    if ! cmp -s ".$4" "$4"; then
        [ ! -e "$4" ] || echo "Replacing $4; the previous file stays next to it."
        install -D --backup=numbered -m 600 ".$4" "$4"
    fi
    chown "$1:$2" "$4"
    chmod "$3" "$4"
}

# Installs a file that changes later, unless the host's file has content.
put_initial() {
    if [ ! -s "$1" ]; then
        install -D -o postgres -g postgres -m 640 ".$1" "$1"
    elif [ -s ".$1" ] && ! cmp -s ".$1" "$1"; then
        echo "Keeping $1, which differs from the generated file."
    fi
}

# Another member's file may contain the only copy of its passwords.
require_no_other_member() {
    [ ! -e /etc/surus/surus.yml ] || cmp -s etc/surus/surus.yml /etc/surus/surus.yml ||
        fail "this host has another /etc/surus/surus.yml; check the host, or move that file away"
}

require_access() {
    (cd / && runuser -u postgres -- test -d "$2" -a "$1" "$2") ||
        fail "the OS user postgres cannot use $2; mount the repository, and check its owner"
}

put_node_file() {
    [ -d /etc/surus ] || install -d -g postgres -m 2750 /etc/surus
    if [ -e /etc/surus/surus.yml ]; then is_new=false; else is_new=true; fi
    put root postgres 640 /etc/surus/surus.yml
    surus validate --ignore-listen-port /etc/surus/surus.yml && return
    # The next run would refuse to replace this file with the corrected one.
    if $is_new; then rm /etc/surus/surus.yml; fi
    fail "Surus was not started; fix the errors above, and run this script again"
}

# The package has started PgBouncer with its own file. The pooler of a running member keeps its clients.
start_pgbouncer() {
    systemctl --quiet enable pgbouncer
    if systemctl --quiet is-active surus; then systemctl reload-or-restart pgbouncer; else systemctl restart pgbouncer; fi
}

[ "$(id -u)" = 0 ] || fail "run this script with sudo, or give it the host to reach over SSH"
PATH=$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/sbin
cd "$here"
