#!/usr/bin/env bash
# Prints the memory of idle mounts with their guards, in MiB for each mount: when new, and after
# each has written and read 64 MiB and 200 small files. Needs root.
#   MOUNTS=10 bench/mountmem.sh
set -euo pipefail
capstan=${CAPSTAN_BIN:-$(dirname "$0")/../bin/capstan}
mounts=${MOUNTS:-1}
dir=$(mktemp -d /var/tmp/capstan-mountmem.XXXXXX)
export CAPSTAN_CONF=$dir/cluster/capstan.conf

finish() {
	for m in "$dir"/mnt*; do "$capstan" umount "$m" || true; done
	"$capstan" dev down --dir "$dir/cluster" >/dev/null
	rm -rf --one-file-system "$dir"
}
trap finish EXIT

report() {
	sleep 20
	for m in "$dir"/mnt*; do
		pid=$("$capstan" daemon "$m" status --json | sed -n 's/.*"pid": *\([0-9]*\).*/\1/p')
		for p in "$pid" $(pgrep -P "$pid"); do cat "/proc/$p/smaps_rollup"; done
	done | awk -v what="$1" -v n="$mounts" '{ mib[$1] += $2 / 1024 / n } END {
		printf "%-5s PSS %.1f (own %.1f, program %.1f), sum of RSS %.1f\n", what, mib["Pss:"],
			mib["Pss_Anon:"] + mib["Pss_Shmem:"], mib["Pss_File:"], mib["Rss:"] }'
}

"$capstan" dev up --dir "$dir/cluster" --osds 1 --secure >/dev/null
cp "$capstan" "$dir/capstan" # the mounts share no pages with the daemons
for i in $(seq "$mounts"); do
	mkdir "$dir/mnt$i"
	"$dir/capstan" mount -o restart "$dir/mnt$i"
done
report new
for m in "$dir"/mnt*; do
	work=$(mktemp -d -p "$m")
	dd if=/dev/zero of="$work/large" bs=1M count=64 conv=fsync status=none
	for i in $(seq 200); do echo "$i" >"$work/$i"; done
	cat "$work"/* >/dev/null
	rm "$work/large"
done
report used
