# The parts of the full tier.
# shellcheck shell=bash disable=SC2154 # scripts/test sets `target` and `filter`.

readonly PARTS=(
    lint core pg13 pg14 pg15 pg16 pg17 pg18 pg19 exhaustive-sim exhaustive-disk exhaustive-archive exhaustive-crash
    differential busy large trouble seeds upgrade-0.2.0 upgrade-0.10.0 patroni package backup kubernetes helm xfs btrfs
    watchdog soak soak-sites mutations builds
)
declare -rA RELEASES=([0.2.0]=f9640382 [0.10.0]=e827c5bd)
results=$target/test-parts
# Shifts the shares of the server tests, so that six rounds run each test on each version.
round=$((10#${SURUS_ROUND:-0} % 6))

is_part() {
    [[ " ${PARTS[*]} " == *" $1 "* ]] && return
    echo "there is no part \"$1\"; the parts are: ${PARTS[*]}" >&2
    return 1
}

run_part() {
    case $1 in
        lint)
            lint_without_build
            lint_with_build
            ;;
        core)
            install_programs
            check nextest core
            check scripts/check-test-filters
            check cargo test --locked --doc
            ;;
        pg19) ! wants postgresql-19 || check_postgresql_19 ;;
        pg*)
            install_programs
            check on_postgresql "${1#pg}" nextest versions
            check on_postgresql "${1#pg}" nextest servers --partition "hash:$(((${1#pg} - 13 + round) % 6 + 1))/6"
            ;;
        exhaustive-*)
            install_programs
            # The seed of the property tests also selects the simulator's seeds.
            SURUS_ALL=1 SURUS_SEED=${SURUS_SEED:-$((10#${SURUS_ROUND:-0}))} \
                SURUS_SEEDS=$((PROPTEST_RNG_SEED * 300))..$((PROPTEST_RNG_SEED * 300 + 300)) check nextest "$1"
            ;;
        trouble)
            install_programs
            check on_postgresql 13 nextest trouble
            check on_postgresql 18 nextest trouble
            ;;
        seeds) check_seeds 1 ;;
        differential | busy | large)
            scripts/install-postgresql iproute2
            check nextest "$1" --run-ignored only
            ;;
        upgrade-*) ! wants previous-release || check upgrade_from "${1#upgrade-}" ;;
        patroni) ! wants patroni || check migrate ;;
        package) ! wants containers || check tests/package/run.py --release ;;
        backup)
            ! wants containers || check tests/backup/run.py
            ! { wants helm && wants pgbackrest && wants namespaces; } || check check_clones
            ;;
        kubernetes) ! wants containers || check tests/kubernetes/run.py --only={upgrades,{pod,node}_failures,operations} ;;
        helm) ! wants containers || check tests/kubernetes/run.py --only={mistakes,earlier_release,gitops} ;;
        xfs | btrfs) check_file_system "$1" ;;
        watchdog) ! wants qemu || check check_watchdog ;;
        soak) ! wants containers || check check_soak ;;
        soak-sites) ! wants containers || check check_soak --sites ;;
        mutations)
            install_programs
            check scripts/mutations
            ;;
        builds) check_builds ;;
    esac
}

# Builds the program of the packages. Other compiler options would make Cargo link the release again.
build_release() {
    scripts/package >/dev/null
}

check_soak() {
    build_release && tests/soak/main.py --binary "$target/release/surus" --seed "$PROPTEST_RNG_SEED" "$@"
}

# Runs one in $1 of the 100,000 seeds that PROPTEST_RNG_SEED selects. Each mode stops at its first failure.
check_seeds() {
    local faults=kill_daemon,freeze,power_cut,kill_postgres,isolate,switchover mode words
    local first=$((10 ** 10 + PROPTEST_RNG_SEED * 100000))
    local modes=(
        36000 "28000 --clustered" "3000 --clustered --nodes 5" "3000 --nodes 2" "1000 --nodes 1"
        "4000 --sites 2+2+witness" "2000 --sites 2+1" "6000 --faults restore,major_upgrade,$faults"
        "3000 --faults rolling_restart,cancel_rolling_restart,$faults"
        "3000 --faults remove_alive,move_node,$faults" "1000 --faults long_step,$faults"
        "8000 --vary tests/scenario" "2000 --corpus"
    )
    check build_release
    [ ${#failed[@]} -eq 0 ] || return 0
    rm -rf "$results/corpus" "$results"/seed-*.yaml
    mkdir -p "$results"
    for mode in "${modes[@]}"; do
        read -ra words <<<"$mode"
        [ "${words[-1]}" != --corpus ] || words+=("$results/corpus")
        check "$target/release/surus" sim --seeds "$first..$((first + words[0] / $1))" \
            --failure "$results/seed-$first.yaml" "${words[@]:1}"
        first=$((first + words[0]))
    done
}

check_postgresql_19() {
    install_programs
    check on_postgresql 19 nextest versions
    excluded='not (test(#delta::pages::*) or test(#delta::layout::*))' check on_postgresql 19 nextest servers
    upgrade_to=19 excluded='not test(#cutover::upgrade::*)' check on_postgresql 18 nextest versions
    ! wants containers || check tests/backup/run.py --postgresql-19 "$VERSIONS_DIR/19"
}

check_file_system() {
    local package=xfsprogs excluded='none()'
    wants "$1" || return 0
    if [ "$1" = btrfs ]; then
        package=btrfs-progs
        wants btrfs-shutdown || excluded='test(/power_/)'
    fi
    install_programs
    command -v "mkfs.$1" >/dev/null || scripts/install-postgresql "$package"
    ! wants postgresql-18 || check postgresql_programs 18
    SURUS_NEW_BIN_DIR=$VERSIONS_DIR/18/pgsql/bin SURUS_FILE_SYSTEM=$1 check nextest file-systems
}

check_watchdog() {
    cargo program --locked && tests/watchdog/run.py "$target/debug/surus"
}

check_clones() {
    install_programs && cargo program --locked &&
        "$target/lint/bin/python" -B tests/kubernetes/clone.py "$target/debug/surus"
}

# The oldest release is upgraded only with all members stopped.
# shellcheck disable=SC2034 # `nextest` reads `excluded`.
upgrade_from() {
    local dir=$target/releases/${RELEASES[$1]} excluded='none()'
    [ "$1" != 0.2.0 ] || excluded='not test(#release::previous::stopped::*)'
    scripts/install-postgresql && scripts/build-release "${RELEASES[$1]}" "$dir" &&
        SURUS_BEFORE=$dir nextest upgrade
}

# Moves a Patroni cluster to Surus, back and to Surus again, with the binary that the tests use.
migrate() {
    scripts/install-postgresql python3-venv && scripts/install-patroni "$target/patroni" &&
        cargo program --locked &&
        "$target/patroni/bin/python" -B tests/patroni/migration/run.py "$target/debug/surus"
}

# Compiles what no test compiles, with the oldest supported Rust, and checks the workflow.
check_builds() {
    local version tools=$target/conda
    version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
    check scripts/install-conda "$tools/rust-$version" "rust=$version"
    check scripts/install-conda "$tools/actionlint" actionlint
    local cargo=(env "PATH=$tools/rust-$version/bin:$PATH" "CARGO_TARGET_DIR=$target/rust-$version"
        CARGO_INCREMENTAL=0 "$tools/rust-$version/bin/cargo")
    # libFuzzer is C++. The fuzz targets start with the versions that the workspace has locked.
    command -v c++ >/dev/null || scripts/install-postgresql g++
    cp Cargo.lock fuzz/Cargo.lock
    # The README names this version for scripts/test, scripts/demo and scripts/package.
    check "${cargo[@]}" check --locked "${ALL_TESTS[@]}"
    check "${cargo[@]}" check --locked --bin surus --no-default-features
    check env "PATH=$tools/rust-$version/bin:$PATH" sh -c 'packaging/licenses.py >/dev/null'
    check "${cargo[@]}" check --manifest-path fuzz/Cargo.toml
    check "$tools/actionlint/bin/actionlint"
}
