# The lints, and the checks of the lists that name tests, files and keys.
# shellcheck shell=bash disable=SC2154 # scripts/test sets `target`.

# Runs the lints that compile no Rust code.
lint_without_build() {
    local node_modules=$target/lint-js/node_modules
    local python=(scripts/{check-test-filters,mutations} packaging/licenses.py tests/package)
    local mypy=("$target/lint/bin/mypy" --strict --scripts-are-modules --cache-dir "$target/lint/cache")
    check cargo fmt --all --check
    echo "Installing the missing programs of scripts/install-test-programs, which include Chromium, Barman and npm."
    timed install_programs
    check shellcheck .ci/run .github/run-in-debian fuzz/instrument scripts/{benchmark,build-release,package,test,unpack-package} \
        scripts/install-{conda,patroni,postgresql-19,test-programs} scripts/test-runner scripts/tiers/*.sh \
        packaging/deb/{pre,post}{inst,rm} packaging/deb/cluster-may-start docs/recipes/container/entrypoint.sh \
        packaging/helm/scripts/*.sh src/tools/init/install.sh tests/kubernetes/node.sh
    check "$target/lint/bin/ruff" check --no-cache "${python[@]}" tests/{backup,durability,kubernetes,patroni/migration,soak} \
        tests/{manual,watchdog} benches/{copy,drops,pooler,sizes}
    check "${mypy[@]}" "${python[@]}"
    check "${mypy[@]}" benches/copy
    check "${mypy[@]}" benches/drops
    check "${mypy[@]}" benches/sizes
    check "${mypy[@]}" tests/durability
    check "${mypy[@]}" tests/manual
    MYPYPATH=tests/package check "${mypy[@]}" tests/backup
    MYPYPATH=tests/package check "${mypy[@]}" tests/watchdog
    MYPYPATH=tests/backup:tests/package check "${mypy[@]}" tests/soak
    MYPYPATH=tests/patroni/migration check "${mypy[@]}" --follow-imports silent benches/pooler
    # The web view's JavaScript: no `innerHTML` or `eval`, and the JSDoc types in strict mode. Only these checks need
    # Node.js. After changing a version in scripts/install-test-programs, remove target/lint-js.
    NODE_PATH=$node_modules check "$node_modules/.bin/eslint" --config .config/eslint.cjs src/host/rest/ui/assets
    check "$node_modules/.bin/tsc" --project .config/tsconfig.json
    ! wants helm || check "$target/lint/bin/python" tests/kubernetes/chart.py
    check "$target/lint/bin/python" tests/kubernetes/job.py
    check scripts/mutations --check
}

lint_with_build() {
    # RustSec's database is on GitHub, which CI cannot reach, so only a local copy is used.
    local advisories=${SURUS_ADVISORIES:-${CARGO_HOME:-$HOME/.cargo}/advisory-db}
    cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
    check cargo clippy --locked --all-targets -- -D warnings
    if [ -d "$advisories" ]; then
        check scripts/audit --no-fetch --db "$advisories"
    else
        not_run+=("the vulnerability audit: no copy of RustSec's database in $advisories")
    fi
}

# Builds all tests, and checks the test filters, the repository's layout and the documents. One
# command builds everything, because separate builds each end with a core that has nothing to do.
check_lists() {
    timed cargo test --locked --no-run "${ALL_TESTS[@]}"
    check scripts/check-test-filters
    excluded='not binary(=tidy)' check nextest ci
}
