# shellcheck shell=bash
# The step runner of .ci/run and .ci/full.
#
# A step is a function `step_NAME`. A step that cannot run fails. A product, such as a build, is a
# function `make_NAME`. It is made once per run: by `prepare` in the background, or by the first
# step that calls `need NAME`.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
ROOT=$PWD
CACHE=${HOLDFAST_CACHE:-$HOME/.cache/holdfast}
unset CARGO_TARGET_DIR
# Incremental state only pays off in a second build.
export CARGO_INCREMENTAL=0

# CI starts from a fresh clone, so it keeps the compiled dependencies in the cache. Cargo judges
# freshness by modification time: touching the sources rules out reusing another clone's crates.
if [ "${CI:-}" = true ] && [ ! -e target ]; then
  mkdir -p "$CACHE/target"
  ln -s "$CACHE/target" target
  git ls-files -z | xargs -0 touch
fi
OUT=$ROOT/target/ci/$(basename "$0")
rm -rf "$OUT"
mkdir -p "$OUT"

STEP='' BEGAN=0 GROUPS_STARTED=() CLEAN_UP=:
finish() {
  local rc=$? group
  set +e
  for group in "${GROUPS_STARTED[@]}"; do kill -- "-$group" 2>/dev/null; done
  jobs -p | xargs -r kill 2>/dev/null
  $CLEAN_UP
  [ "$rc" -eq 0 ] || echo "=== FAILED: ${STEP:-preparation} after $((SECONDS - BEGAN)) s; logs are in $OUT"
}
trap finish EXIT

check_steps() {
  local step
  for step; do
    ! declare -F "step_${step//-/_}" >/dev/null || continue
    echo "no step is named $step; there are: $(compgen -A function step_ | cut -c6- | tr '_\n' '- ')" >&2
    exit 2
  done
}

# Stops at the first failure. Never call this or `run_every_step` in a condition: bash would ignore
# failures inside the steps.
run_steps() {
  for STEP; do
    BEGAN=$SECONDS
    echo "=== $STEP"
    "step_${STEP//-/_}"
    echo "=== passed: $STEP in $((SECONDS - BEGAN)) s"
  done
}

# The results of each step, and its log. They count only for the same content of the checkout. The
# manual is not part of that, because only .ci/run checks it.
results_folder() {
  local content
  # An index of its own, so that committing a change does not alter the checksum.
  cp "$(git rev-parse --git-path index)" "$OUT/index"
  content=$(export GIT_INDEX_FILE=$OUT/index && git add --all &&
    git ls-files --stage -- . ':!docs' ':!*.md' | sha256sum)
  echo "$OUT-results/${content:0:12}"
}

has_passed() { grep -qs '^passed ' "$RESULTS/$1"; }

# Goes on after a failure, and skips the steps that have passed in $RESULTS. Ends with a table.
run_every_step() {
  local step began result took failed=()
  mkdir -p "$RESULTS"
  for step; do
    ! has_passed "$step" || continue
    began=$SECONDS result=passed
    set +e
    (
      set -e
      trap 'jobs -p | xargs -r kill 2>/dev/null || :; $CLEAN_UP' EXIT
      run_steps "$step"
    ) > >(tee "$RESULTS/$step.log") 2>&1
    # shellcheck disable=SC2181  # see `run_steps`
    [ $? -eq 0 ] || result=FAILED failed+=("$step")
    set -e
    echo "$result $((SECONDS - began))" >"$RESULTS/$step"
  done
  echo "=== results for $(git describe --always --dirty), with logs in $RESULTS"
  for step; do
    read -r result took <"$RESULTS/$step"
    printf '%-18s %-6s %6d s\n' "$step" "$result" "$took"
  done
  STEP=${failed[*]} BEGAN=0
  [ -z "$STEP" ]
}

make_once() (
  exec 9>"$OUT/$1.lock"
  flock 9
  [ ! -e "$OUT/$1.status" ] || return 0
  set +e
  began=$SECONDS
  (
    set -e
    "make_$1"
  ) >"$OUT/$1.log" 2>&1 9>&-
  echo "$? $((SECONDS - began))" >"$OUT/$1.status"
)

need() {
  local name rc took
  for name; do
    make_once "$name"
    read -r rc took <"$OUT/$name.status"
    [ "$rc" -ne 0 ] || continue
    tail -40 "$OUT/$name.log"
    echo "could not make $name (status $rc after $took s)"
    return 1
  done
}

# Makes products one after the other at idle priority. Tests mostly wait, so there is CPU to spare.
prepare() {
  set -m # its own process group, so that `finish` can end the compilers too
  (
    set +m
    chrt --idle --pid 0 "$BASHPID" || renice -n 19 -p "$BASHPID"
    for name; do make_once "$name"; done
  ) &
  GROUPS_STARTED+=($!)
  set +m
}
