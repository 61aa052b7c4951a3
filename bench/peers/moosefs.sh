#!/usr/bin/env bash
# MooseFS: a master, three chunkservers and three copies of each file. See common.sh for usage.
# It runs at normal priority like the other peers, instead of its default of nice -19.
# MFSMASTER_SETTINGS may list further settings of the master, each as NAME=VALUE.
. "$(dirname "$0")/common.sh"
# Chunkservers refuse 127.0.0.1, so this address is added inside the network namespace of `bench compare`.
address=10.99.99.2

check() { need mfsmaster mfschunkserver mfsmount mfssetgoal mfscheckfile; }

start_server() { # start_server NAME PROGRAM SETTING...
	printf '%s\n' WORKING_USER=root WORKING_GROUP=root LOCK_MEMORY=0 NICE_LEVEL=0 "DATA_PATH=$dir/$1" "${@:3}" >"$dir/$1.cfg"
	start "$1" "$2" -f -c "$dir/$1.cfg" start
}

start_master() { start_server master mfsmaster "EXPORTS_FILENAME=$dir/exports.cfg" ${MFSMASTER_SETTINGS:-}; }

listening() { [ -n "$(ss -Hltn 'sport = 9421')" ]; }

replicating() {
	(($(df --output=size "$dir/mnt-a" | tail -n 1) > 0)) && echo x >"$dir/mnt-a/probe" &&
		[[ $(mfscheckfile "$dir/mnt-a/probe") = *"3 copies"* ]]
}

up() {
	local id
	[ -n "${COMPARE_IN_NETNS:-}" ] || die "needs a private network namespace: run it through make compare"
	ip addr replace $address/32 dev lo
	mkdir "$dir/master"
	printf 'MFSM NEW' >"$dir/master/metadata.mfs"
	echo "* / rw,alldirs,admin,maproot=0:0" >"$dir/exports.cfg"
	start_master
	await 60 listening
	for id in 1 2 3; do
		mkdir "$dir/chunk$id" "$dir/disk$id"
		echo "$dir/disk$id" >"$dir/disk$id.cfg"
		start_server chunk$id mfschunkserver "HDD_CONF_FILENAME=$dir/disk$id.cfg" MASTER_HOST=$address CSSERV_LISTEN_PORT=943$id
	done
	remount
	mfssetgoal 3 "$dir/mnt-a"
	await 120 replicating
}

failover() { # this edition has no standby
	local pid
	pid=$(cat "$dir/pids/master")
	kill "$pid"
	await 60 ended "$pid"
	start_master
}

# Under `bench latency` a client has no 127.0.0.1, where mfsmount would listen for its tools.
mount_client() { start "${1##*/}" mfsmount -f -o mfsnice=0,mfsproxy="${CLIENT_ADDRESS:-127.0.0.1}" -H $address "$1"; }

main
