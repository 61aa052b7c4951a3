#!/usr/bin/env bash
# Measures object I/O through the client library, at replication 1 and 3, beside one local file (O_DIRECT) on
# the same disk and three synced ones, which is the best that replication 3 can do there, and CephFS's OSDs by
# rados bench beside them.
#
#   bench/osds.sh [OUT]        (root; OUT defaults to /var/tmp/capstan-osds)
#
# PEERS (default "capstan") may name "ceph" too (bench/peers/install.sh ceph).
# MIB is the size of a large row, SPAN the seconds of a small one, ROUNDS how often, REST the
# seconds that Capstan's OSDs rest before (in 45 they make room ready). CPU is that of client and servers, all in one control group.
#
# DISKS="3000 125" gives each OSD and the local file a disk of its own, each with so many operations and MB a second
# (disks.sh; in memory, some 10 GiB). That is what clusters have, and such a disk is as fast in every run. With
# ONE_DISK="3000 125" they share one such disk.
set -euo pipefail
top=$(cd "$(dirname "$0")/.." && pwd)
. "$top/bench/peers.sh"
. "$top/bench/disks.sh"
out=${1:-/var/tmp/capstan-osds}
peers=${PEERS:-capstan} mib=${MIB:-512} span=${SPAN:-3} rounds=${ROUNDS:-3}
mkdir -p "$out"
go build -C "$top" -o "$out/capstan" ./cmd/capstan
go build -C "$top" -o "$out/osds" ./bench/osds

cg() { # cg NAME CMD...: run in the control group NAME
	local g=/sys/fs/cgroup/cpuacct/capstan-osds-$1
	shift
	mkdir -p "$g"
	(echo $BASHPID >"$g/cgroup.procs" && exec "$@")
}

end() { # what still runs when we are stopped in the middle
	[ -z "${up:-}" ] || "$out/capstan" dev down --dir "$up" >/dev/null 2>&1 || true
	[ -z "${ceph:-}" ] || "$top/bench/peers/ceph.sh" down "$ceph" >>"$out/ceph.log" 2>&1 || true
	disks_end
}
trap end EXIT

disks=$out/disks own= # disks of known speed, if any; OSD i is in $own/i
raw=$out copies=      # where the local file is, and the synced ones
disks() {
	local i
	if [ -n "${DISKS:-}" ]; then
		disks_up "$disks" 4 8 $DISKS
		own=$disks raw=$disks/3 copies=$disks/0,$disks/1,$disks/2
	elif [ -n "${ONE_DISK:-}" ]; then
		disks_up "$disks" 1 24 $ONE_DISK
		own=$disks/0 raw=$own
		for i in 0 1 2; do mkdir "$own/$i"; done
	fi
}

disks_end() {
	local i
	for i in 0 1 2; do umount "$out/cluster/osd.$i" 2>/dev/null || true; done
	disks_down "$disks"
}

move_osds() { # move_osds DIR: the OSDs of the stopped dev cluster there go to their disks
	local i
	for i in 0 1 2; do
		tar -C "$1/osd.$i" -cSf - . | tar -C "$own/$i" -xSf -
		mount --bind "$own/$i" "$1/osd.$i"
	done
}

run_capstan() {
	local d=$out/cluster size=8GiB
	rm -rf "$d"
	up=$d
	disks
	[ -z "$own" ] || size=6GiB
	cg capstan "$out/capstan" dev up --dir "$d" --osd-size "$size" >/dev/null
	if [ -n "$own" ]; then
		"$out/capstan" dev down --dir "$d" >/dev/null
		move_osds "$d"
		cg capstan "$out/capstan" dev up --dir "$d" >/dev/null
	fi
	"$out/capstan" pool create r1 size=1 min_size=1 pg_num=16 --conf "$d/capstan.conf" >/dev/null
	"$out/capstan" pool create r3 size=3 pg_num=16 --conf "$d/capstan.conf" >/dev/null
	sleep "${REST:-0}"
	cg capstan "$out/osds" -conf "$d/capstan.conf" -pools r1,r3 -dir "$raw" -copies "$copies" -mib "$mib" -span "${span}s" -rounds "$rounds" \
		-cpuacct /sys/fs/cgroup/cpuacct/capstan-osds-capstan/cpuacct.usage || true
	"$out/capstan" dev down --dir "$d" >/dev/null
	up=
	disks_end
	rm -rf "$d"
}

bench_ceph() { # bench_ceph POOL SECONDS write|seq ARGS...: one row of rados bench
	local pool=$1 secs=$2 how=$3 before u=/sys/fs/cgroup/cpuacct/capstan-osds-ceph/cpuacct.usage
	shift 3
	before=$(cat $u)
	cg ceph rados -c "$conf" -p "$pool" bench "$secs" "$how" "$@" >"$out/rados.log" 2>&1 || {
		echo "ceph pool $pool: $how $* failed:" >&2
		tail -3 "$out/rados.log" >&2
		return 0
	}
	awk -v row="ceph pool $pool: $how $*" -v ns=$(($(cat $u) - before)) '
		/^Total (writes|reads) made/ {n = $NF} /^Bandwidth \(MB\/sec\)/ {mb = $NF} /^Average IOPS/ {iops = $NF}
		END {printf "%-70s %8.1f MiB/s %8.0f ops/s %8.0f us of CPU/op\n", row, mb, iops, n ? ns / 1000 / n : 0}' "$out/rados.log"
}

run_ceph() {
	local d=/var/tmp/cephbench conf=/var/tmp/cephbench/ceph.conf p
	ceph=$d
	disks
	[ -z "$own" ] || export CEPH_ARGS="--osd_data=$own/\$id"
	ceph_up "$d" "$out/ceph.log"
	for p in r1 r3; do ceph -c "$conf" osd pool create $p 16 16 >>"$out/ceph.log" 2>&1; done
	ceph -c "$conf" osd pool set r1 size 1 --yes-i-really-mean-it >>"$out/ceph.log" 2>&1
	for p in r1 r3; do
		bench_ceph $p "$((span * 3))" write -b 4M -t 16 --no-cleanup
		sync; echo 1 >/proc/sys/vm/drop_caches
		bench_ceph $p "$((span * 3))" seq -t 16
		bench_ceph $p "$((span * 3))" seq -t 16
		bench_ceph $p "$span" write -b 4K -O 4M -t 1
		bench_ceph $p "$span" write -b 4K -O 4M -t 16
	done
	"$top/bench/peers/ceph.sh" down "$d" >>"$out/ceph.log" 2>&1
	ceph=
	unset CEPH_ARGS
	disks_end
}

need_peers $peers
for p in $peers; do "run_$p"; done
