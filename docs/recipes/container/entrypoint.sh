#!/bin/sh
# Runs `surus` with the given arguments, as the OS user `postgres` under whatever UID the container has. initdb needs a
# user name, and peer authentication needs this one.
set -eu

uid=$(id -u)
if [ "$uid" = 0 ]; then
    # Without CAP_SYS_PTRACE, which a container lacks, root cannot examine the processes of PostgreSQL.
    find /var/lib/postgresql ! -user postgres -exec chown --no-dereference postgres {} +
    exec setpriv --reuid=postgres --regid=postgres --keep-groups surus "$@"
elif [ "$uid" != "$(id -u postgres)" ]; then
    # /dev/shm is writable even if the root file system is not. The containers of a pod share it.
    passwd=/dev/shm/passwd.$uid
    temporary=$(mktemp "$passwd.XXXXXX")
    {
        echo "postgres:x:$uid:$(id -g):PostgreSQL:$HOME:/bin/sh"
        grep -v -e '^postgres:' -e "^[^:]*:[^:]*:$uid:" /etc/passwd
    } >"$temporary"
    mv -f "$temporary" "$passwd"
    export LD_PRELOAD="libnss_wrapper.so${LD_PRELOAD:+ $LD_PRELOAD}"
    export NSS_WRAPPER_PASSWD="$passwd" NSS_WRAPPER_GROUP=/etc/group
fi
exec surus "$@"
