# The tests that scripts/test runs without arguments. They need neither root nor nextest.
# shellcheck shell=bash disable=SC2154 # scripts/test sets `target`.

# The test binaries that run in addition to the unit tests of surus-pure.
readonly QUICK_BINARIES=(chart pure)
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
    printf 'kind(lib) and package(=surus-pure)'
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
    local targets=("${QUICK_BINARIES[@]/#/--test=}")
    # With this variable set, a missing prerequisite fails a test instead of skipping it.
    export SURUS_WITHOUT=${SURUS_WITHOUT:-}
    scripts/install-postgresql
    timed cargo test --locked --no-run "${targets[@]}" --test=cluster
    check cargo test --locked --no-fail-fast --quiet "${targets[@]}"
    check cargo unit surus-pure --locked --quiet
    # The program contains the simulator, so this sample needs no further build.
    check "$target/debug/surus" sim --seeds "$((PROPTEST_RNG_SEED * 1000))..$((PROPTEST_RNG_SEED * 1000 + 20))"
    check quick_clusters
    not_run+=(
        "the other tests that need only Rust, such as those of the simulator and the commands: use cargo test"
        "the lints, and the tests that need root, more programs or more servers: use scripts/test ci"
    )
}
