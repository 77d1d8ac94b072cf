#!/usr/bin/env bash
# Takes pgBackRest backups on the primary.
#
#     backup.sh schedule HOURS FULL_HOURS    runs forever, and takes each backup that is due
#     backup.sh on_cutover ROLE SCOPE        takes a full backup after a restore or a major upgrade
#     backup.sh check COMMAND... CONNINFO    runs COMMAND unless the new cluster conflicts with the repository
#     backup.sh clone PATH                   restores the last backup of the release whose repo1-path is PATH
#
# The schedule depends on the age of the backups in the repository, so a failover skips no backup.
set -uo pipefail

readonly CHECK_S=600 RETRY_S=60 POLL_S=5
# The daemon exports the modification time of this file as `surus_last_backup_time_seconds`.
readonly LAST_BACKUP=/var/lib/postgresql/surus/postgresql/last-backup

run() {
    pgbackrest --stanza=main "$@"
}

# Succeeds if the member's metric $1 has the value $2.
has_metric() (
    exec 3<>/dev/tcp/127.0.0.1/8008 && printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3 &&
        timeout 10 grep -q "^$1{.*} $2\$" <&3
) 2>/dev/null

# Prints the start time of the last backup of a type in $2 that the output of `pgbackrest info` in $1 lists. A label
# ends with the backup's start time and its type.
last_backup() {
    sed -nE "s/^ *[a-z]+ backup: (.*_)?([0-9]{8}-[0-9]{6})[$2]\$/\\2/p" <<<"$1" | sort | tail -n 1
}

# Succeeds if that backup is from the last $3 hours.
has_backup() {
    [[ $(last_backup "$1" "$2") > $(date --date="-$3 hours" +%Y%m%d-%H%M%S) ]]
}

# Reads the list of backups into `info`, and records the time of the last one.
list_backups() {
    local last
    info=$(run info) || return
    last=$(last_backup "$info" FDI)
    [ -z "$last" ] || touch -t "${last:0:8}${last:9:4}.${last:13}" $LAST_BACKUP
}

take_due_backup() {
    local info
    [ -e $LAST_BACKUP ] || touch --date=@0 $LAST_BACKUP
    run stanza-create && list_backups || return
    if ! has_backup "$info" F "$2"; then
        run --log-level-console=info --type=full backup && list_backups || return
    elif ! has_backup "$info" FDI "$1"; then
        run --log-level-console=info --type=diff backup && list_backups || return
    fi
    # Until a restore or major upgrade is finished, another attempt may need the old backups.
    ! has_metric surus_cutover_in_progress 0 || run expire
}

take_first_backup() {
    run stanza-upgrade && run --type=full backup
}

# Reads the description of all of this release's repositories into `info`.
describe_repositories() {
    # `pgbackrest info` reports a repository that it cannot read with the status code 99, and still succeeds.
    if ! info=$(run info --output=json) || [[ $info == *'"code":99'* ]]; then
        run info >&2
        echo "could not check whether the repository has a backup; correct backup.options or backup.existingSecret" >&2
        return 1
    fi
}

# Fails if the repository belongs to another cluster than the server $1. pgBackRest would refuse its WAL and backups.
check_repository() {
    local info id
    describe_repositories || return
    id=$(psql --no-psqlrc --no-align --tuples-only --command 'SELECT system_identifier FROM pg_control_system()' \
        "$1") || return
    printf -v id %u "$id" # SQL returns a signed number.
    [[ $info == *'"system-id":'* && $info != *"\"system-id\":$id"* ]] || return 0
    if [[ $info == *'"label":'* ]]; then
        echo "the repository has a backup of an earlier cluster; set backup.restore to true to restore it if that" \
            "cluster is gone, or set backup.options.repo1-path to another path to create an empty cluster" >&2
    else
        echo "the repository belongs to another cluster, which has taken no backup; set backup.options.repo1-path to" \
            "another path, or delete that path in the repository if the other cluster is gone" >&2
    fi
    return 1
}

# A clone has the system identifier of its source, so pgBackRest would let it write to any repository of the source or
# of an earlier clone. The templates cannot detect these, because a path may come from a Secret or the environment.
clone() {
    local info
    describe_repositories || return
    if [[ $info == *'"system-id":'* ]]; then
        echo "the clone would write to a repository that is not empty; set repo1-path, and the path of any other" \
            "repository, to an unused path in backup.options, backup.existingSecret or env. To restore a lost clone" \
            "from its own backups, replace backup.restoreFrom with backup.restore" >&2
        return 1
    fi
    # pgBackRest copies these options to the restore_command of this recovery.
    run --repo=1 --repo1-path="$1" restore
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
elif [ "$1" = check ]; then
    check_repository "${!#}" && exec "${@:2}"
elif [ "$1" = clone ]; then
    clone "$2"
else
    exclusively take_first_backup
fi
