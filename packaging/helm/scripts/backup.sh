#!/usr/bin/env bash
# Takes pgBackRest backups on the primary.
#
#     backup.sh schedule HOURS FULL_HOURS    runs forever, and takes each backup that is due
#     backup.sh on_cutover ROLE SCOPE        takes a full backup after a restore or a major upgrade
#
# The schedule depends on the age of the backups in the repository, so a failover skips no backup.
set -uo pipefail

readonly CHECK_S=600 RETRY_S=60 POLL_S=5

run() {
    pgbackrest --stanza=main "$@"
}

# Succeeds if the member's metric $1 has the value $2.
has_metric() (
    exec 3<>/dev/tcp/127.0.0.1/8008 && printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3 &&
        timeout 10 grep -q "^$1{.*} $2\$" <&3
) 2>/dev/null

# Succeeds if the output of `pgbackrest info` in $1 lists a backup of a type in $2 from the last $3 hours. A label ends
# with the backup's start time and its type.
has_backup() {
    local last
    last=$(sed -nE "s/^ *[a-z]+ backup: (.*_)?([0-9]{8}-[0-9]{6})[$2]\$/\\2/p" <<<"$1" | sort | tail -n 1)
    [[ $last > $(date --date="-$3 hours" +%Y%m%d-%H%M%S) ]]
}

take_due_backup() {
    local info
    run stanza-create && info=$(run info) || return
    if ! has_backup "$info" F "$2"; then
        run --log-level-console=info --type=full backup || return
    elif ! has_backup "$info" FDI "$1"; then
        run --log-level-console=info --type=diff backup || return
    fi
    # Until a restore or major upgrade is finished, another attempt may need the old backups.
    ! has_metric surus_cutover_in_progress 0 || run expire
}

take_first_backup() {
    run stanza-upgrade && run --type=full backup
}

# Runs a command after any backup of the other container has ended. pgBackRest itself would fail instead of waiting.
exclusively() (
    flock 9 && "$@"
) 9>/tmp/backup.lock

schedule() {
    local due=0
    while sleep $POLL_S; do
        if ! has_metric surus_writable 1; then
            due=0
        elif [ $SECONDS -ge $due ]; then
            if exclusively take_due_backup "$@"; then due=$((SECONDS + CHECK_S)); else due=$((SECONDS + RETRY_S)); fi
        fi
    done
}

if [ "$1" = schedule ]; then
    # bash runs a trap during `wait`, but not during a foreground command.
    trap 'exit 0' TERM
    schedule "$2" "$3" &
    wait
else
    exclusively take_first_backup
fi
