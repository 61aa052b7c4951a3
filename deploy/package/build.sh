#!/usr/bin/env bash
# build.sh ARCH... writes static binaries, a .deb and an .rpm for each architecture to dist/.
set -euo pipefail
. "$(dirname "$0")/../../.ci/lib.sh"
umask 022

tool github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.45.2
VERSION=$(cat cmd/capstan/VERSION)
export VERSION ARCH MAINTAINER=${MAINTAINER:-The Capstan project}

build() { CGO_ENABLED=0 GOOS=linux GOARCH=$1 go build -trimpath -ldflags=-s -o "$2" ./cmd/capstan; }
build_s3() { CGO_ENABLED=0 GOOS=linux GOARCH=$1 go build -C s3 -trimpath -ldflags=-s -o "$PWD/$2" ./cmd/capstan-s3; }

rm -rf dist
build "$(go env GOHOSTARCH)" dist/stage/capstan
deploy/stage.sh dist/stage/capstan /usr dist/stage
for ARCH; do
  build "$ARCH" dist/stage/capstan
  cp dist/stage/capstan "dist/capstan-$VERSION-linux-$ARCH"
  build_s3 "$ARCH" dist/stage/capstan-s3
  cp dist/stage/capstan-s3 "dist/capstan-s3-$VERSION-linux-$ARCH"
  for format in deb rpm; do
    nfpm package --config deploy/package/nfpm.yaml --packager $format --target dist/
  done
done
rm -r dist/stage
cd dist
sha256sum capstan* >SHA256SUMS
