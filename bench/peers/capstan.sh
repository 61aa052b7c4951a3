#!/usr/bin/env bash
# Capstan with OSDS (3) OSDs and one rank, or with one OSD and RANKS ranks. A failover needs STANDBYS.
# BINARY is the program to run, and PEER the variant. The
# cluster's files are in CLUSTER_DISK if that is set. BATCH allows batch reads. See common.sh for usage.
. "$(dirname "$0")/common.sh"
cluster=${CLUSTER_DISK:-$dir}/cluster

check() { "$BINARY" version >/dev/null; }

dev() { "$BINARY" dev "$@" --dir "$cluster"; }

admin() { "$BINARY" "$@" --conf "$cluster/capstan.conf"; }

status_is() { [ "$(admin status --json | json "$1")" = True ]; }

move_osds() {
	local id
	dev down
	for ((id = 0; id < OSDS; id++)); do
		tar -C "$cluster/osd.$id" -cSf - . | tar -C "$OSD_DISKS/$id" -xSf -
		mount --bind "$OSD_DISKS/$id" "$cluster/osd.$id"
	done
	dev up
}

up() {
	local flags=(${STANDBYS:+--standbys "$STANDBYS"} ${OSD_SIZE:+--osd-size "$OSD_SIZE"} ${OSDS:+--osds "$OSDS" --balance-every 0})
	[ -z "${RANKS:-}" ] || flags+=(--ranks "$RANKS" --standbys 0 --osds 1 --pool-size 1)
	if variant tls encrypted pod squash; then flags+=(--secure); fi
	if variant encrypted; then
		(umask 077 && head -c 32 /dev/urandom | base64 >"$dir/secret")
		flags+=(--secret-from "file:$dir/secret")
	fi
	dev up "${flags[@]}"
	[ -z "${OSD_DISKS:-}" ] || move_osds
	if [ -n "${OSDS:-}" ]; then
		sleep 5 # while the PGs move to the OSDs that booted last
		await 300 status_is 'j["pgs"]["clean"] == j["pgs"]["total"] and not j["pgs"]["filling"]'
	fi
	if variant ec ec-zstd; then admin pool set data ec 4+2; fi
	if variant zstd ec-zstd; then admin pool set data compress on; fi
	if variant pod; then
		admin volume create bench --size 1TiB --mode 0777
		admin volume key bench --out "$dir/key.conf"
	elif variant squash; then
		remount
		chmod 1777 "$dir/mnt-a"
		admin auth create squashed --root-squash --out "$dir/key.conf"
	fi
	remount
}

mount_client() {
	local conf=$cluster/capstan.conf options=allow_other${BATCH:+,batch}
	[ ! -e "$dir/key.conf" ] || conf=$dir/key.conf
	if variant pod; then options+=,restart,cache_root_acl; fi
	start "${1##*/}" "$BINARY" mount -f -o "$options" --conf "$conf" ${CAPSTAN_MOUNT_OPTS:+-o "$CAPSTAN_MOUNT_OPTS"} "$1"
}

rank_holder() { admin fs status | awk '$1 == "rank" && $2 == 0 { print $4 }'; }

dirs_stored() { [ "$(admin daemon "$(rank_holder)" store-dirs --json)" = 0 ]; }

drain() {
	local name
	for name in $mounts; do sync -f "$dir/$name"; done
	if admin daemon "$(rank_holder)" store-dirs >/dev/null; then
		await 60 dirs_stored
	else
		sleep 10 # an older revision stores its directories when they have rested
	fi
}

convert() {
	variant ec zstd ec-zstd || return 0
	admin config set ec_after 2s
	sleep 4 # until the OSDs have reported the last writes
	await 300 status_is 'all(pool["counted"] and not pool["waiting_bytes"] for pool in j.get("coding", []))'
	admin config unset ec_after
}

ranks() {
	await 60 status_is "[rank['state'] for rank in j['ranks']] == $RANKS * ['active']"
	dev status --json | json '*(daemon["pid"] for daemon in j if daemon["role"] == "mds")'
}

failover() { dev kill "$(rank_holder)"; }

used_bytes() { admin status --json | json 'sum(osd["used"] for osd in j["osds"])'; }

evict() { uncache "$cluster"/osd.*/store/block*; }

clean_up() {
	local osd
	[ ! -e "$cluster/capstan.conf" ] || dev down
	for osd in "$cluster"/osd.*/; do
		if mountpoint -q "$osd"; then await 10 umount "$osd"; fi
	done
}

main
