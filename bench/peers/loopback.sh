#!/usr/bin/env bash
# go-fuse's loopback example (BINARY) over tmpfs: the cost of FUSE itself. Two such mounts would not
# be coherent, so mnt-b is a link to mnt-a. See common.sh for usage.
. "$(dirname "$0")/common.sh"

check() { [ -x "$BINARY" ] || die "$BINARY is not a program"; }

up() {
	mkdir "$dir/backing"
	mount -t tmpfs tmpfs "$dir/backing"
	rmdir "$dir/mnt-b"
	ln -s mnt-a "$dir/mnt-b"
	remount
}

mount_client() { [ -L "$1" ] || start mnt-a "$BINARY" -q -directmount "$1" "$dir/backing"; }

clean_up() { ! mountpoint -q "$dir/backing" || umount -l "$dir/backing"; }

main
