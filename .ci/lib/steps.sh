# shellcheck shell=bash
# The step runner of .ci/run and .ci/full. The caller names the folder for the logs in OUT.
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
OUT=$ROOT/$OUT
rm -rf "$OUT"
mkdir -p "$OUT"

STEP='' BEGAN=0 BUILD_BEGAN='' GROUPS_STARTED=() CLEAN_UP=: IS_MAKING=false
finish() {
  local rc=$? group
  set +e
  count_build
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

# run_step NAME [ARGUMENT]. Never call it in a condition: bash would ignore failures inside the step.
run_step() {
  STEP=$* BEGAN=$SECONDS
  echo "=== $STEP"
  "step_${1//-/_}" "${@:2}"
  echo "=== passed: $STEP in $((SECONDS - BEGAN)) s"
}

run_steps() {
  local step
  for step; do run_step "$step"; done
}

make_once() (
  exec 9>"$OUT/$1.lock"
  flock 9
  [ ! -e "$OUT/$1.status" ] || return 0
  set +e
  IS_MAKING=true TIMEFORMAT='%0R %0U %0S'
  # Without the inner braces, bash would write the times to the log.
  { time {
    (
      set -e
      "make_$1"
    ) >"$OUT/$1.log" 2>&1 9>&-
  }; } 2>"$OUT/$1.time"
  echo "$?" >"$OUT/$1.status"
)

# building COMMAND...: .ci/full subtracts this from the time of a part, also if the command fails.
building() {
  BUILD_BEGAN=$SECONDS
  "$@"
  count_build
}

count_build() {
  [ -z "$BUILD_BEGAN" ] || $IS_MAKING || echo $((SECONDS - BUILD_BEGAN)) >>"$OUT/build-seconds"
  BUILD_BEGAN=''
}

need() {
  local name
  for name; do
    building make_once "$name"
    [ "$(<"$OUT/$name.status")" -ne 0 ] || continue
    tail -60 "$OUT/$name.log"
    echo "could not make $name"
    return 1
  done
}

print_products() {
  local file wall user system
  for file in "$OUT"/*.time; do
    [ -s "$file" ] || continue
    read -r wall user system <"$file"
    echo "=== made $(basename "$file" .time) in $wall s, with $((user + system)) s of CPU time"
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
