#!/usr/bin/env bash
# The local disk, without replicas: mnt-a is a plain directory. See common.sh for usage.
. "$(dirname "$0")/common.sh"

check() { :; }

up() {
	rmdir "$dir/mnt-b"
	ln -s mnt-a "$dir/mnt-b"
}

remount() { sync; }

main
