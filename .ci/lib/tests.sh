# shellcheck shell=bash
# Builds and selects the Rust tests.

make_tests() {
  cargo test --locked --workspace --no-run --color never
  # The soak test's program. With fewer targets, cargo would compile some crates again.
  cargo build --locked --workspace --bins --tests --examples
}

# some_tests_pass COMMAND...: cargo also succeeds if a filter matches nothing.
some_tests_pass() {
  "$@" | tee "$OUT/last-tests.log"
  grep -q '^test result: ok\. [1-9]' "$OUT/last-tests.log" || {
    echo "no test ran in: $*"
    return 1
  }
}

# ignored_tests TIER: see .ci/tiers. With --workspace, nothing is compiled again.
ignored_tests() {
  need tests
  local names
  names=$(.ci/tiers "$1")
  mapfile -t names <<<"$names"
  some_tests_pass timeout 30m cargo test --locked --workspace --no-fail-fast -- --ignored --exact "${names[@]}"
}
