# Records the result of each part of the full tier, with a hash of the files that the part reads.
# shellcheck shell=bash disable=SC2154 # scripts/test and parts.sh set the variables.

# Prints the directories with the tests of the part $1, or nothing if the part reads every file.
test_directories() {
    case $1 in
        lint | core | mutations) ;;
        builds) echo tests fuzz packaging .github ;;
        seeds) echo tests/scenario ;;
        exhaustive-sim) echo tests/{common,golden,model,scenario,sim} ;;
        patroni) echo tests/patroni ;;
        package) echo packaging tests/package ;;
        watchdog) echo tests/{package,watchdog} ;;
        backup) echo packaging tests/{backup,kubernetes,package} ;;
        kubernetes | helm) echo packaging tests/{kubernetes,package} ;;
        soak | soak-sites) echo packaging tests/{backup,package,soak} ;;
        pg19) test_directories pg18 && test_directories backup ;;
        *) echo tests/{cluster,common,durability,fixtures,golden,postgres,scenario} ;;
    esac
}

list_files() {
    git ls-files -z --cached --others --exclude-standard -- "$@"
}

# Prints the files that the part $1 reads. A page of the manual counts if a test of the part names it.
inputs() {
    local directories pages
    mapfile -t directories < <(test_directories "$1" | tr ' ' '\n')
    [ ${#directories[@]} -gt 0 ] || { list_files; return; }
    mapfile -t pages < <(git grep --untracked -IhoE '[a-z-]+\.md"' -- "${directories[@]}" | sed 's|\(.*\)"|docs*/\1|')
    list_files Cargo.* .cargo .config scripts src tests/features "${pages[@]}" &&
        list_files docs statecharts "${directories[@]}" ':!*.md'
}

# Prints a hash of the inputs of the part $1, and of the settings that select its tests.
source_hash() {
    local file files
    files=$(inputs "$1" | sort -zu |
        while IFS= read -rd '' file; do [ ! -f "$file" ] || printf '%s\0' "$file"; done |
        xargs -0 sha256sum) || return
    sha256sum <<<"${SURUS_ROUND:-0} $PROPTEST_RNG_SEED ${SURUS_WITHOUT:-} $files" | cut -c1-16
}

# Prints the seconds of CPU time that this machine has used. A process's own count would miss
# PostgreSQL, whose processes are not its children.
cpu_seconds() {
    awk -v hertz="$(getconf CLK_TCK)" '/^cpu / { print int(($2 + $3 + $4 + $7 + $8) / hertz) }' /proc/stat
}

# Runs a part. Its result is recorded unless a filter narrows it.
part() {
    local hash cpu verdict=passed
    if [ "$filter" != 'all()' ]; then
        run_part "$1"
        return
    fi
    hash=$(source_hash "$1")
    cpu=$(cpu_seconds)
    mkdir -p "$results"
    echo "unfinished 0 0 $hash" >"$results/$1"
    run_part "$1"
    [ ${#failed[@]} -eq 0 ] || verdict=failed
    echo "$verdict $SECONDS $(($(cpu_seconds) - cpu)) $hash" >"$results/$1"
}

# Succeeds if the part $1 has passed with its current inputs.
has_passed() {
    grep -qsx "passed .* $(source_hash "$1")" "$results/$1"
}

status() {
    local name verdict wall cpu recorded source format='%-18s %-11s %8s %8s  %s\n'
    # shellcheck disable=SC2059 # The format is a constant.
    printf "$format" Part Result 'Wall (s)' 'CPU (s)' Source
    for name in "${PARTS[@]}"; do
        verdict='not run' wall=- cpu=- source=-
        if [ -f "$results/$name" ]; then
            read -r verdict wall cpu recorded <"$results/$name"
            [ "$recorded" = "$(source_hash "$name")" ] && source=current || source=changed
        fi
        # shellcheck disable=SC2059
        printf "$format" "$name" "$verdict" "$wall" "$cpu" "$source"
    done
}

# Each part has its own process, so that a failure or an exit ends only that part.
full() {
    local name code=0
    for name in "${PARTS[@]}"; do
        has_passed "$name" || scripts/test part "$name" || code=1
    done
    status
    return $code
}
