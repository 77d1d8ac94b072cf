# The checks that the tiers and parts of scripts/test consist of, and their summary.
# shellcheck shell=bash disable=SC2154 # scripts/test sets `target` and `filter`.

failed=()
panics=()
not_run=()
durations=()
steps=()
# Cargo's default selection lacks tests/cluster and tests/postgres.
readonly ALL_TESTS=(--lib --bins --test '*')
readonly VERSIONS_DIR=${PG_VERSIONS_DIR:-/opt/postgresql}

# Prints the seconds of CPU time that this machine has used. A process's own count would miss
# PostgreSQL, whose processes are not its children.
cpu_seconds() {
    awk -v hertz="$(getconf CLK_TCK)" '/^cpu / { print int(($2 + $3 + $4 + $7 + $8) / hertz) }' /proc/stat
}

# Runs a command, and reports its duration whether or not it succeeds.
timed() {
    local start=$SECONDS command="$*" cpu code=0
    cpu=$(cpu_seconds)
    echo "+ $command"
    "$@" </dev/null || code=$?
    cpu=$(($(cpu_seconds) - cpu))
    echo "  took $((SECONDS - start)) s"
    steps+=("$(printf '%8d %8d  %.90s' $((SECONDS - start)) "$cpu" "${command//"$target"/target}")")
    return $code
}

# Runs a check. A failure is recorded for the summary, and the remaining checks still run.
check() {
    timed "$@" || failed+=("$*")
}

# Succeeds unless SURUS_WITHOUT names this prerequisite.
wants() {
    [[ ,${SURUS_WITHOUT:-}, != *,$1,* ]]
}

install_programs() {
    scripts/install-test-programs "$target" </dev/null
}

# Runs the tests of a profile in .config/nextest.toml, except those that the filter `excluded` selects.
# There are more threads than cores, because many tests wait for timers or for PostgreSQL.
nextest() {
    local report=target/nextest/$1/junit.xml options=(--test-threads "$(($(nproc) * 2))") code=0
    # Only the caller's filter may leave a profile without tests.
    [ "$filter" = 'all()' ] || options+=(--no-tests warn)
    rm -f "$report"
    cargo nextest run --locked --no-fail-fast "${ALL_TESTS[@]}" "${options[@]}" \
        -E "($filter) and not (${excluded:-none()})" --profile "$@" || code=$?
    if [ -f "$report" ]; then
        durations+=("$(sed -n 's/^ *<testcase name="\([^"]*\)".* time="\([0-9]*\).*/\2 s  \1/p' "$report")")
        # The output of a failed test may be thousands of lines above the summary.
        panics+=("$(sed -n '/<failure/,+3{s/^ *<failure[^>]*>//;p}' "$report" | cut -c1-1000)")
    fi
    return $code
}

# Prints the directory of the programs of the major version $1, and installs them if necessary.
postgresql_programs() {
    if [ "$1" = 19 ]; then
        scripts/install-postgresql-19 "$VERSIONS_DIR/19" >&2 && echo "$VERSIONS_DIR/19/usr/lib/postgresql/19/bin"
    else
        scripts/install-conda "$VERSIONS_DIR/$1/pgsql" "postgresql=$1" >&2 && echo "$VERSIONS_DIR/$1/pgsql/bin"
    fi
}

# Runs a command with the major version $1 first on PATH. Major upgrades go to the version `upgrade_to`.
on_postgresql() {
    local programs new='' to=${upgrade_to:-18}
    wants "postgresql-$1" || return 0
    programs=$(postgresql_programs "$1") || return
    ! wants "postgresql-$to" || new=$(postgresql_programs "$to") || return
    SURUS_NEW_BIN_DIR=$new PATH="$programs:$PATH" "${@:2}"
}

# Records the tests that a profile excludes, counted by test binary and top-level module.
list_excluded() {
    mapfile -t -O "${#not_run[@]}" not_run < <(
        cargo nextest list --locked --cargo-quiet "${ALL_TESTS[@]}" --message-format oneline --ignore-default-filter \
            -E "not (default() and ($filter))" --profile "$@" |
            awk '{ split($2, path, "::"); count[$1 " " path[1]]++ }
                END { for (group in count) print group ": " count[group] " test(s)" }' | sort
    )
}

# Prints the summary of the tier or part $1, and fails if a check has failed.
summarize() {
    if [ ${#durations[@]} -gt 0 ]; then
        printf '\nSlowest tests:\n'
        printf '%s\n' "${durations[@]}" | sort -rn | sed -n '1,20s/^./  &/p'
    fi
    printf '\n%8s %8s  %s\n' 'Wall (s)' 'CPU (s)' Step
    printf '%s\n' "${steps[@]}"
    [ -z "${SURUS_WITHOUT:-}" ] || not_run+=("tests that need $SURUS_WITHOUT (SURUS_WITHOUT)")
    if [ ${#not_run[@]} -gt 0 ]; then
        printf '\nNot run:\n'
        printf '  %s\n' "${not_run[@]}"
    fi
    echo "$1 took $SECONDS s, with PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED."
    if [ ${#failed[@]} -gt 0 ]; then
        printf '%s\n' "${panics[@]}"
        printf 'FAILED: %s\n' "${failed[@]}"
        return 1
    fi
    echo "All checks of $1 passed."
}
