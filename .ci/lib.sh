# Shared by the scripts of this directory. Sourcing it changes to the repository's root.
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The release that every later commit must stay compatible with.
release=c03c92e0dca6eff0e96d62a32c37e3d4dd597fd4
cache=${CAPSTAN_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/capstan}

say() { echo "$(basename "$0"): $*" >&2; }

# Whoever runs this clone's scripts trusts it, even if another user owns it (sudo make test).
git() { command git -c safe.directory="$PWD" "$@"; }

# need_release exits with status 3 unless the history contains the release.
need_release() {
  git cat-file -e "$release^{commit}" 2>/dev/null && return
  say "needs git and a clone that contains commit ${release:0:7} (git fetch --unshallow)"
  exit 3
}

# cached NAME COMMAND... makes sure that $cache/NAME exists. COMMAND fills the empty directory
# that it gets as its last argument.
cached() {
  local dir=$cache/$1
  shift
  [ -d "$dir" ] && return
  mkdir -p "$cache"
  (
    flock 9
    [ -d "$dir" ] && exit
    rm -rf "$dir.new"
    mkdir "$dir.new"
    "$@" "$dir.new" >&2
    mv "$dir.new" "$dir"
  ) 9>"$dir.lock"
}

# tool PACKAGE@VERSION puts a Go program on the PATH, without a trace in go.mod.
tool() {
  local name
  name=$(basename "$1")-$(go env GOVERSION)
  cached "$name" install_tool "$1"
  PATH=$cache/$name:$PATH
}
install_tool() { say "building $1"; GOBIN=$2 go install "$1"; }

# release_source unpacks the release into $cache/source-$release.
release_source() { cached "source-$release" unpack_release; }
unpack_release() { need_release; git archive "$release" | tar -x -C "$1"; }
