# Builds the container image. Source .ci/lib.sh first.

version=$(cat cmd/capstan/VERSION)
arch=${ARCH:-$(go env GOHOSTARCH)}

# digest FILE... names a cached build of these files.
digest() { { go env GOVERSION; cat "$@"; } | sha256sum | cut -c1-12; }

# build_tools ARCH PATTERN DIR. These programs mostly wait, and compile much faster without inlining.
build_tools() {
  say "building $2 of deploy/image, which takes minutes the first time"
  CGO_ENABLED=0 GOARCH=$1 GOGC=400 go build -C deploy/image -trimpath -buildvcs=false \
    -gcflags=all='-l -dwarf=false' -ldflags=-s -o "$3/bin/" "$2"
}

# build_static PACKAGE DIR builds a program of the main module into DIR/bin.
build_static() { CGO_ENABLED=0 GOARCH=$arch GOGC=400 go build -trimpath -ldflags=-s -o "$2/bin/" "$1"; }

# build_gateway DIR does so for capstan-s3. DIR must be absolute.
build_gateway() { CGO_ENABLED=0 GOARCH=$arch GOGC=400 go build -C s3 -trimpath -ldflags=-s -o "$1/bin/" ./cmd/capstan-s3; }

mkimage() {
  local name
  name=mkimage-$(digest deploy/image/go.mod deploy/image/mkimage/*.go)
  cached "$name" build_tools "$(go env GOHOSTARCH)" ./mkimage
  "$cache/$name/bin/mkimage" -arch "$arch" "$@"
}

# pack_image DIR FLAG... packs the standard CSI sidecars and DIR, which holds bin/capstan.
pack_image() {
  local name
  name=sidecars-$arch-$(digest deploy/image/go.mod)
  cached "$name" build_tools "$arch" tool
  mkimage -entrypoint /bin/capstan "${@:2}" "$cache/$name" "$1"
}
