# The tests that scripts/test runs without arguments. They need neither root nor nextest.
# shellcheck shell=bash

# The packages whose unit tests run, and the other test binaries that run.
readonly QUICK_PACKAGES=(surus surus-pure surus-sim)
readonly QUICK_BINARIES=(chart pure sim)
# One real cluster each for initdb, a restore, a replica build, a failover and a standby cluster.
readonly QUICK_CLUSTERS=(
    provision::bring_up::three_new_nodes_form_cluster
    provision::bootstrap::backup_is_restored_to_recovery_target
    provision::wiped::wiped_directories_are_rebuilt
    failover::node_loss::dead_primary_rejoins_with_pg_rewind
    replication::standby::sites_swap_roles_without_data_loss
)

# Prints the nextest filter that selects the same tests.
quick_filter() {
    printf 'none()'
    printf ' or kind(lib) and package(=%s)' "${QUICK_PACKAGES[@]}"
    printf ' or binary(=%s)' "${QUICK_BINARIES[@]}"
    printf ' or binary(cluster) and test(=%s)' "${QUICK_CLUSTERS[@]}"
}

quick_clusters() {
    local name known
    # Cargo would report success for a name that matches no test.
    known=$(cargo test --locked --quiet --test cluster -- --list) || return
    for name in "${QUICK_CLUSTERS[@]}"; do
        grep -qxF "$name: test" <<<"$known" || { echo "there is no cluster test $name" >&2; return 1; }
    done
    # More than three clusters at a time overload two cores.
    cargo test --locked --test cluster -- --test-threads 3 --exact "${QUICK_CLUSTERS[@]}"
}

tier_quick() {
    local targets=("${QUICK_PACKAGES[@]/#/--package=}" --lib "${QUICK_BINARIES[@]/#/--test=}")
    # With this variable set, a missing prerequisite fails a test instead of skipping it.
    export SURUS_WITHOUT=${SURUS_WITHOUT:-}
    scripts/install-postgresql
    timed cargo test --locked --no-run "${targets[@]}" --test=cluster
    check cargo test --locked --no-fail-fast --quiet "${targets[@]}"
    check quick_clusters
    not_run+=(
        "the other tests that need only Rust, such as those of the daemon's components: use cargo test"
        "the lints, and the tests that need root, more programs or more servers: use scripts/test ci"
    )
}
