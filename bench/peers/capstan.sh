#!/usr/bin/env bash
# Capstan with three OSDs and one rank. BINARY is the program to run. See common.sh for usage.
. "$(dirname "$0")/common.sh"

check() { "$BINARY" version >/dev/null; }

up() {
	local secure=
	[ "${PEER:-}" != capstan-tls ] || secure=1
	"$BINARY" dev up --dir "$dir/cluster" ${secure:+--secure} ${OSD_SIZE:+--osd-size "$OSD_SIZE"}
	remount
}

mount_client() { start "${1##*/}" "$BINARY" mount -f -o allow_other --conf "$dir/cluster/capstan.conf" ${CAPSTAN_MOUNT_OPTS:+-o "$CAPSTAN_MOUNT_OPTS"} "$1"; }

clean_up() { [ ! -e "$dir/cluster/capstan.conf" ] || "$BINARY" dev down --dir "$dir/cluster"; }

main
