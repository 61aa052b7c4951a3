#!/usr/bin/env bash
# Writes the container image to dist/ as an OCI archive. IMAGE is its name, ARCH its architecture.
set -euo pipefail
. "$(dirname "$0")/../../.ci/lib.sh"
. deploy/image/lib.sh

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
out=dist/capstan-$version-image-$arch.tar

mkdir -p dist
build_static ./cmd/capstan "$root"
build_gateway "$root"
pack_image "$root" -tag "${IMAGE:-localhost/capstan:$version}" -o "$out"
echo "$out"
