# Sourced by `record` and `images`: reads their argument and unpacks that release.
version=${1:?usage: ${0##*/} VERSION}
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../../.." && pwd)

# Changes to a copy of the release's source: HOLDFAST_RELEASE_TREE, or a temporary folder.
enter_release_tree() {
  local commit
  commit=$(cat "$here/$version/commit")
  git -C "$root" cat-file -e "$commit" || {
    echo "release $version is commit $commit, which this clone lacks: run git fetch --unshallow" >&2
    exit 1
  }
  tree=${HOLDFAST_RELEASE_TREE:-}
  if [ -z "$tree" ]; then
    tree=$(mktemp -d)
    trap 'rm -rf "$tree"' EXIT
    # This build is used once.
    export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false
  fi
  mkdir -p "$tree"
  [ -e "$tree/Cargo.toml" ] || git -C "$root" archive "$commit" | tar -x -C "$tree"
  cd "$tree"
  # A release names its own Rust.
  cargo --version >&2 || rustup toolchain install >&2
  unset CARGO_TARGET_DIR CARGO_BUILD_TARGET
}
