#!/usr/bin/env bash
# CephFS on 127.0.0.1: a monitor, a manager, OSDS (3) BlueStore OSDs on sparse files, an active and a
# standby MDS, and ceph-fuse with CEPH_FUSE_OPTS. PEER is the variant. See common.sh for usage.
# With RANKS it has one OSD and that many active MDS daemons. This version's balancer is on by default.
. "$(dirname "$0")/common.sh"
conf=$dir/ceph.conf
osd_prefix=$dir/osd.
[ -z "${OSD_DISKS:-}" ] || osd_prefix=$OSD_DISKS/
daemons='a b' replicas=3 min_replicas=2
[ -z "${RANKS:-}" ] || daemons=$(seq -f r%g "$RANKS") replicas=1 min_replicas=1 OSDS=1
monitor='[v2:127.0.0.1:13300,v1:127.0.0.1:16789]'

check() { need ceph rados monmaptool ceph-mon ceph-mgr ceph-osd ceph-mds ceph-fuse setfattr; }

admin() { ceph -c "$conf" --connect-timeout 60 "$@"; }

write_conf() { # write_conf FSID
	cat >"$conf" <<-EOF
		[global]
		fsid = $1
		mon host = $monitor
		mon initial members = a
		public network = 127.0.0.0/8
		cluster network = 127.0.0.0/8
		auth cluster required = none
		auth service required = none
		auth client required = none
		run dir = $dir/run
		pid file = $dir/run/\$name.pid
		admin socket = $dir/run/\$name.\$pid.asok
		log file = $dir/log/\$name.log
		osd crush chooseleaf type = 0
		osd pool default size = $replicas
		osd pool default min size = $min_replicas
		osd pool default pg num = 32
		osd pool default pg autoscale mode = off
		mon allow pool size one = true
		mon warn on pool no redundancy = false
		mon max pg per osd = 500
		[mon]
		mon data = $dir/mon
		mon allow pool delete = true
		auth allow insecure global id reclaim = false
		[mgr]
		mgr data = $dir/mgr
		[osd]
		osd data = $osd_prefix\$id
		osd objectstore = bluestore
		bluestore block create = true
		bluestore block size = 16106127360
		osd memory target = 1610612736
		[mds]
		mds data = $dir/mds-\$id
	EOF
}

ready() { [[ $(admin mds stat) = *up:active* ]] && grep -Eq '^([0-9]+) pgs: \1 active\+clean' <<<"$(admin pg stat)"; }

up() {
	local fsid uuid id
	mkdir "$dir"/{run,mon,mgr}
	fsid=$(cat /proc/sys/kernel/random/uuid)
	write_conf "$fsid"
	monmaptool --create --fsid "$fsid" --addv a "$monitor" "$dir/monmap"
	ceph-mon -c "$conf" --mkfs -i a --monmap "$dir/monmap"
	start mon ceph-mon -c "$conf" -f -i a
	start mgr ceph-mgr -c "$conf" -f -i x
	for ((id = 0; id < ${OSDS:-3}; id++)); do
		mkdir -p "$osd_prefix$id"
		uuid=$(cat /proc/sys/kernel/random/uuid)
		admin osd new "$uuid" $id
		ceph-osd -c "$conf" -i $id --mkfs --osd-uuid "$uuid"
		start osd.$id ceph-osd -c "$conf" -f -i $id
	done
	for id in $daemons; do mkdir "$dir/mds-$id" && start mds-$id ceph-mds -c "$conf" -f -i $id; done
	admin osd pool create meta 16 16
	admin osd pool create data 32 32
	admin fs new bench meta data
	[ -z "${RANKS:-}" ] || admin fs set bench max_mds "$RANKS"
	admin osd set noscrub
	admin osd set nodeep-scrub
	[ -z "${OSDS:-}" ] || await 120 admin balancer off # once the manager has loaded that module
	if variant zstd; then
		admin osd pool set data compression_algorithm zstd
		admin osd pool set data compression_mode aggressive
	elif variant ec; then
		admin osd erasure-code-profile set coded k=4 m=2 crush-failure-domain=osd
		admin osd pool create coded 64 64 erasure coded
		admin osd pool set coded allow_ec_overwrites true
		admin fs add_data_pool bench coded
	fi
	await 180 ready
	remount
	if variant ec; then setfattr -n ceph.dir.layout.pool -v coded "$dir/mnt-a"; fi
}

active_socket() {
	[ -e "$dir/active" ] || admin mds stat | sed -E 's/.*0=([^=]+)=up:active.*/\1/' >"$dir/active"
	echo "$dir/run/mds.$(cat "$dir/active")".*.asok
}

all_active() { [ "$(admin fs get bench | grep -c up:active)" = "$RANKS" ]; }

ranks() {
	await 180 all_active
	cat "$dir"/pids/mds-*
}

drain() { ceph --admin-daemon "$(active_socket)" flush journal; }

failover() { admin mds fail bench:0; }

used_bytes() { admin osd df -f json | json 'j["summary"]["total_kb_used_data"] * 1024'; }

evict() {
	admin tell 'osd.*' cache drop
	uncache "$osd_prefix"*/block
}

mount_client() { start "${1##*/}" ceph-fuse -c "$conf" -f --client_mountpoint=/ ${CEPH_FUSE_OPTS:-} "$1"; }

main
