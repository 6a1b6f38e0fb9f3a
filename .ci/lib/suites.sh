# shellcheck shell=bash
# Runs Redis 7.0's own Tcl suite against a node. See tests/compat/suites/README.md.

SUITES=$ROOT/tests/compat/suites
cat tests/compat/conformance/excused.txt "$SUITES/reference/fails-on-reference.txt" >"$OUT/excused.txt"

# Redis 7.0 has no listpack encoding for sets, so that is switched off.
FOR_SUITE="--save '' --enable-debug-command yes --enable-protected-configs yes"
FOR_SUITE+=" --set-max-listpack-entries 0"

# suite_on_server NODE [OPTION...]: against a running node, standalone and in cluster mode at once.
suite_on_server() {
  local single cluster rc=0 server="$1 --bind 127.0.0.1 --port {port} --dir {dir} $FOR_SUITE"
  local run=("$SUITES/redis-tcl" --tries 3 --skip-file "$OUT/excused.txt" "${@:2}")
  "${run[@]}" --server "$server" --out "$OUT/tcl" >"$OUT/tcl.log" 2>&1 &
  single=$!
  "${run[@]}" --cluster --server "$server --cluster-enabled yes" --out "$OUT/tcl-cluster" \
    >"$OUT/tcl-cluster.log" 2>&1 &
  cluster=$!
  wait $single || rc=$?
  wait $cluster || rc=$?
  tail -n 25 "$OUT/tcl.log" "$OUT/tcl-cluster.log"
  return $rc
}

# suite_through_replica NODE [OPTION...]: in standalone mode, through a replica that relays.
suite_through_replica() {
  cat "$OUT/excused.txt" tests/compat/conformance/excused-relayed.txt >"$OUT/excused-relayed.txt"
  "$SUITES/redis-tcl" --tries 3 --skip-file "$OUT/excused-relayed.txt" --out "$OUT/tcl-relayed" \
    --server "$SUITES/relayed $1 {port} {dir} $FOR_SUITE" "${@:2}"
}

# suite_spawning NODE FILE...: the suite starts, stops and restarts the nodes itself.
suite_spawning() {
  HOLDFAST_NODE=$1 "$SUITES/redis-tcl-spawn" --server "$ROOT/tests/compat/conformance/as-redis-7.0" \
    --out "$OUT/tcl-spawn" --tries 3 --jobs 2 --skip-file "$OUT/excused.txt" --only "${@:2}"
}
