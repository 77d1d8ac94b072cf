# Records the result of each part of the full tier, with the commit on which the part ran.
# shellcheck shell=bash disable=SC2154 # scripts/test and parts.sh set the variables.

# Prints the commit. A suffix identifies uncommitted changes, and the settings that select other tests.
current_commit() {
    local commit changes
    commit=$(git rev-parse --short=8 HEAD) || return
    changes=$(git diff --binary HEAD && git ls-files -z --others --exclude-standard | xargs -0r sha256sum) || return
    [ -z "$changes" ] || commit+=+changes-$(sha256sum <<<"$changes" | cut -c1-8)
    [ "${SURUS_ROUND:-0} $PROPTEST_RNG_SEED" = '0 1' ] || commit+=" round ${SURUS_ROUND:-0} seed $PROPTEST_RNG_SEED"
    echo "$commit${SURUS_WITHOUT:+ without $SURUS_WITHOUT}"
}

# Runs a part. Its result is recorded unless a filter narrows it.
part() {
    local commit cpu verdict=passed
    if [ "$filter" != 'all()' ]; then
        run_part "$1"
        return
    fi
    commit=$(current_commit)
    cpu=$(cpu_seconds)
    mkdir -p "$results"
    echo "unfinished 0 0 $commit" >"$results/$1"
    run_part "$1"
    [ ${#failed[@]} -eq 0 ] || verdict=failed
    echo "$verdict $SECONDS $(($(cpu_seconds) - cpu)) $commit" >"$results/$1"
}

status() {
    local name verdict wall cpu commit format='%-18s %-11s %8s %8s  %s\n'
    # shellcheck disable=SC2059 # The format is a constant.
    printf "$format" Part Result 'Wall (s)' 'CPU (s)' Commit
    for name in "${PARTS[@]}"; do
        verdict='not run' wall=- cpu=- commit=-
        [ ! -f "$results/$name" ] || read -r verdict wall cpu commit <"$results/$name"
        # shellcheck disable=SC2059
        printf "$format" "$name" "$verdict" "$wall" "$cpu" "$commit"
    done
}

# Runs those of the given parts that have not passed on the current commit. Each part has its own process, so that a
# failure or an exit ends only that part.
run_parts() {
    local name commit code=0
    commit=$(current_commit) || return
    for name in "${PARTS[@]}"; do
        [[ " $* " == *" $name "* ]] || continue
        grep -qsx "passed [0-9]* [0-9]* $commit" "$results/$name" || scripts/test part "$name" || code=1
    done
    status
    return $code
}

# Tests a fix of a release candidate. The arguments are the parts that the fix affects.
gate() {
    local name code=0 newest
    for name; do is_part "$name" || return 2; done
    newest=$(printf '%s\n' "${!RELEASES[@]}" | sort -V | tail -n 1)
    for name in "${PARTS[@]}"; do
        ! grep -qsv '^passed ' "$results/$name" || set -- "$@" "$name"
    done
    .ci/run || code=1
    scripts/test sample || code=1
    run_parts package "upgrade-$newest" "$@" || code=1
    [ $code -eq 0 ] || echo 'FAILED: the gate; see the summaries above'
    return $code
}
