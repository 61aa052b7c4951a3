# Shared by the scripts of this directory. Sourcing it changes to the repository's root.
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The releases that every later commit must stay compatible with, oldest first.
releases=(0.1.0 0.2.0 0.3.0 0.4.0 0.5.0 0.6.0)
declare -A commits=([0.1.0]=c03c92e0dca6eff0e96d62a32c37e3d4dd597fd4
  [0.2.0]=a594c16015e0a76238833dc59d5de9e3bb5d04b5
  [0.3.0]=eb5e9722dc854137323ad5a4344b95ff7b93de64
  [0.4.0]=7015e45ecb5b27b9cf6f5b23c5c8ecd7d272ce34
  [0.5.0]=77f34b4ee8eea8930f7f52a2d9b96d5ce8a5ffbf
  [0.6.0]=80522ff95658f2e06d7551d87b623fb2db1de7bb)
cache=${CAPSTAN_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/capstan}

say() { echo "$(basename "$0"): $*" >&2; }

# Whoever runs this clone's scripts trusts it, even if another user owns it (sudo make test).
git() { command git -c safe.directory="$PWD" "$@"; }

# select_release VERSION sets $version and $commit for the functions below.
select_release() { version=$1 commit=${commits[$1]:?$1 is not a released version}; }

# need_release exits with status 3 unless the history contains the release.
need_release() {
  git cat-file -e "$commit^{commit}" 2>/dev/null && return
  say "needs git and a clone that contains version $version (git fetch --unshallow)"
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

# release_source unpacks the release into $cache/source-$commit.
release_source() { cached "source-$commit" unpack_release; }
unpack_release() { need_release; git archive "$commit" | tar -x -C "$1"; }

# The guests of .ci/vm, each with Debian's suite, the architecture and the package of its kernel.
declare -A guests=([5.10]='bullseye amd64 linux-image-amd64'
  [6.1]='bookworm amd64 linux-image-amd64'
  [6.12]='bookworm amd64 linux-image-6.12-amd64'
  [arm64]='bookworm arm64 linux-image-arm64')

# select_guest NAME sets $guest, $suite, $arch and $image for the functions below.
select_guest() {
  guest=$1
  [ -n "${guests[$guest]:-}" ] || { say "unknown guest $guest: use one of ${!guests[*]}"; exit 2; }
  read -r suite arch image <<<"${guests[$guest]}"
}

# guest_apt DIR COMMAND... runs apt-get or apt-cache for the guest's suite, with all its state in DIR.
guest_apt() {
  local signed='[signed-by=/usr/share/keyrings/debian-archive-keyring.gpg]'
  mkdir -p "$1"/{lists,cache/archives}/partial
  : >"$1/status"
  printf 'deb %s http://deb.debian.org/%s main\n' "$signed" "debian $suite" "$signed" "debian-security $suite-security" >"$1/sources.list"
  "$2" -o "Dir::State::Lists=$1/lists" -o "Dir::State::status=$1/status" -o "Dir::Cache=$1/cache" \
    -o "Dir::Etc::SourceList=$1/sources.list" -o Dir::Etc::SourceParts=- -o "APT::Architecture=$arch" \
    -o "APT::Architectures=$arch" -o Debug::NoLocking=1 -o "APT::Sandbox::User=$(id -un)" "${@:3}"
}

# guest_root PACKAGE... sets $guest_tree to a directory with the guest's packages and all that they need.
guest_root() {
  guest_tree=$cache/root-$guest-$(cksum <<<"$*" | cut -d' ' -f1)
  cached "${guest_tree##*/}" unpack_root "$*"
}
unpack_root() {
  local package name
  guest_apt "$2/apt" apt-get -q update
  guest_apt "$2/apt" apt-get -qy install --download-only --no-install-recommends $1
  for name in bin sbin lib; do
    mkdir -p "$2/usr/$name"
    ln -s "usr/$name" "$2/$name"
  done
  for package in "$2"/apt/cache/archives/*.deb; do
    dpkg-deb --fsys-tarfile "$package" | tar -x --keep-directory-symlink -C "$2"
  done
  cp "$2/usr/share/base-passwd/passwd.master" "$2/etc/passwd"
  cp "$2/usr/share/base-passwd/group.master" "$2/etc/group"
  rm -r "$2/apt"
}

# guest_kernel NAME MODULE... sets $kernel to a directory with the guest's vmlinuz and those modules,
# numbered in load order. The default guest is 6.1, and $deb may name another linux-image package.
guest_kernel() {
  local name
  select_guest "${guest:-6.1}"
  name=$1-$(basename "${deb:-$guest}" .deb)
  cached "$name" unpack_kernel "${*:2}"
  kernel=$cache/$name
}
unpack_kernel() {
  local tree=$2/package package version module n=100
  mkdir "$tree" "$2/modules"
  if [ -z "${deb:-}" ]; then
    guest_apt "$tree/apt" apt-get -q update
    package=$(guest_apt "$tree/apt" apt-cache depends "$image" | awk '/Depends: linux-image/ { print $2 }')
    (cd "$tree" && guest_apt "$tree/apt" apt-get -q download "$package")
    deb=$(echo "$tree"/*.deb)
  fi
  dpkg-deb -x "$deb" "$tree"
  [ -e "$tree/lib" ] || ln -s usr/lib "$tree/lib"
  version=$(ls "$tree/lib/modules")
  depmod -b "$tree" "$version"
  cp "$tree/boot/vmlinuz-$version" "$2/vmlinuz"
  for module in $(modprobe -d "$tree" -S "$version" --show-depends -a $1 |
    awk '$1 == "insmod" && !seen[$2]++ { print $2 }'); do
    case $module in
    *.xz) xz -dc "$module" ;;
    *) cat "$module" ;;
    esac >"$2/modules/$((n++))-$(basename "$module" .xz)"
  done
  rm -r "$tree"
}

# install_packages PACKAGE... installs the missing ones, and starts no service.
install_packages() {
  local p missing=() sudo="" installed=0
  for p; do
    dpkg-query -W -f='${Status}' "$p" 2>/dev/null | grep -q 'ok installed' || missing+=("$p")
  done
  [ ${#missing[@]} -gt 0 ] || return 0
  say "installing ${missing[*]}"
  [ "$(id -u)" = 0 ] || sudo=sudo
  # Maintainer scripts ask policy-rc.d before they start a service, and 101 means no.
  local policy=/usr/sbin/policy-rc.d
  [ -e $policy ] && policy=""
  [ -z "$policy" ] || { printf '#!/bin/sh\nexit 101\n' | $sudo tee $policy >/dev/null && $sudo chmod 755 $policy; }
  $sudo apt-get update -q && $sudo env DEBIAN_FRONTEND=noninteractive \
    apt-get install -y -q --no-install-recommends -o Dpkg::Options::=--force-confold "${missing[@]}" || installed=$?
  [ -z "$policy" ] || $sudo rm -f $policy
  [ $installed = 0 ] || { say "could not install ${missing[*]}"; exit 1; }
}
