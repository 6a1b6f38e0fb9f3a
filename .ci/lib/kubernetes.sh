# shellcheck shell=bash
# Runs the end-to-end tests on the Kubernetes of tests/rig.

# Without this, Go's compiler spends a quarter of its time on garbage collection.
make_rig() { GOGC=400 tests/rig/build; }

make_kubectl() { GOGC=400 tests/rig/build kubectl; }

# retag_images DIST: the released images again in $OUT, as "ci" and as "other" to update to.
retag_images() {
  local name tag id buildah=(buildah --root "$OUT/storage" --runroot "$OUT/run" --storage-driver vfs)
  for name in operator node; do
    id=$("${buildah[@]}" pull --quiet "docker-archive:$(echo "$1/image-$name"-*.tar)")
    for tag in ci other; do
      "${buildah[@]}" push --quiet "$id" "docker-archive:$OUT/$name-$tag.tar:holdfast/$name:$tag"
    done
  done
}

# These programs are linked dynamically, so their images include the libraries.
quick_image() { # NAME PROGRAM [FILE=PATH...]
  local libraries program=$ROOT/target/debug/$2
  mapfile -t libraries < <(tests/rig/libraries "$program")
  tests/rig/image "holdfast/$1:ci" "$OUT/$1.tar" --entrypoint "/$2" "$program=/$2" "${@:3}" "${libraries[@]}"
}

# $OUT/operator.tar and $OUT/node.tar, of the tests' build.
make_quick_images() {
  need tests
  quick_image operator holdfast
  quick_image node holdfast-node "$ROOT/target/debug/holdfast-backup=/holdfast-backup"
}

RIG_EXEC=(tests/rig/exec)
in_rig() { HOLDFAST_E2E_CONTEXT=holdfast-rig "${RIG_EXEC[@]}" "$@"; }

# rig_up IMAGE_ARCHIVE...: an empty cluster of three Kubernetes nodes that have these images.
rig_up() {
  need rig
  # shellcheck disable=SC2034  # read by `finish`
  CLEAN_UP=tests/rig/down
  tests/rig/down
  tests/rig/up --nodes 3
  tests/rig/load "$@"
}

# Installs the chart with the images tagged "ci".
INSTALL_CHART=(helm install holdfast charts/holdfast --namespace holdfast-system --create-namespace
  --wait --timeout 120s --set image.tag=ci --set nodeImage.tag=ci --set clusterWide=true)
install_chart() { in_rig "${INSTALL_CHART[@]}"; }

# `cargo test --test kubernetes` would compile it a second time.
end_to_end_program() { sed -n 's|.*Executable tests/kubernetes/main.rs (\(.*\))|\1|p' "$OUT/tests.log"; }

# end_to_end FILTER...
end_to_end() {
  need tests
  local filter all program
  program=$(end_to_end_program)
  all=$("$program" --ignored --list)
  for filter; do
    grep -F "$filter" <<<"$all" || {
      echo "no end-to-end test matches $filter"
      return 1
    }
  done
  in_rig "$program" --ignored --test-threads=1 --nocapture "$@"
}
