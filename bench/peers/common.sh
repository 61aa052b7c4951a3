# Sourced by each peer's script, which is run as PEER.sh check|up|remount|drain|evict|settle|ranks|failover|down [DIR].
#
#   check     fail, naming what to install, unless the peer can run here
#   up        create DIR, start the servers and mount DIR/mnt-a and DIR/mnt-b
#   remount   mount both again, with empty client caches; server caches stay warm. With MOUNTS, such
#             as "mnt-1 mnt-2", it mounts those instead
#   ranks     print the process ids of the RANKS metadata servers, if up was given that number
#   failover  replace the active metadata server, and return when that has begun
#   drain     make the mounts and servers do the work that they have deferred
#   evict     drop file data from the servers' caches
#   settle    wait until all data has its final form, and print the bytes that the servers use
#   down      unmount, stop what up started and delete DIR
#
# A peer defines check, up and mount_client MOUNTPOINT, and then calls main. It may define drain, evict,
# and convert and used_bytes for settle. If OSD_DISKS is set, OSD n keeps its files in OSD_DISKS/n.
set -euo pipefail
action=${1:-} dir=${2:-}
mounts=${MOUNTS:-mnt-a mnt-b}
peer=$(basename "$0" .sh)

die() {
	echo "$peer: $*" >&2
	exit 1
}

need() { # need PROGRAM...
	local program
	for program; do
		command -v "$program" >/dev/null || die "$program is missing; run: bench/peers/install.sh $peer"
	done
}

await() { # await SECONDS COMMAND...: repeats the command until it succeeds
	local deadline=$((SECONDS + $1))
	shift
	until "$@"; do
		((SECONDS < deadline)) || { echo "$peer: timed out: $*" >&2; return 1; }
		sleep 0.05
	done
}

start() { # start NAME COMMAND...: runs a daemon and records its pid
	setsid "${@:2}" >>"$dir/log/$1.out" 2>&1 </dev/null &
	echo $! >"$dir/pids/$1"
}

ended() { ! grep -qsF "$dir" "/proc/$1/cmdline"; } # also true if the pid was reused

unmount_client() { # unmount_client NAME SECONDS: fails if its process takes longer to end
	grep -qF " $dir/$1 " /proc/mounts || return 0
	umount "$dir/$1" || umount -fl "$dir/$1"
	await "$2" ended "$(cat "$dir/pids/$1")"
}

remount() {
	local name
	for name in $mounts; do unmount_client $name 30; done
	for name in $mounts; do mkdir -p "$dir/$name" && mount_client "$dir/$name"; done
	for name in $mounts; do await 60 mountpoint -q "$dir/$name"; done
}

variant() { # variant NAME...: succeeds if PEER is the script's name, a hyphen and one of these
	local name
	for name; do [ "${PEER:-}" != "$peer-$name" ] || return 0; done
	return 1
}

json() { python3 -c "import json, sys; j = json.load(sys.stdin); print($1)"; } # json EXPRESSION

uncache() { # uncache FILE...: drops them from the page cache
	local file
	sync "$@"
	for file; do dd if="$file" iflag=nocache count=0 status=none; done
}

evict() { die "cannot drop the caches of its servers"; }

used_bytes() { die "cannot count the space that it uses"; }

ranks() { die "has no ranks"; }

failover() { die "has no metadata server"; }

convert() { :; }

drain() { :; }

settle() {
	local before used
	convert >&2
	used=$(used_bytes)
	for _ in {1..50}; do
		sleep 6 # until the OSDs have freed blocks and reported that
		before=$used
		used=$(used_bytes)
		if ((used - before < 262144 && before - used < 262144)); then
			echo "$used"
			return
		fi
	done
	die "the used space keeps changing"
}

clean_up() { :; } # a peer's own part of down

down() {
	local name file pid status=0
	[ -d "$dir/pids" ] || die "no cluster in $dir"
	for name in $(cd "$dir" && echo mnt-*); do # ceph-fuse can outlive its mount for long
		unmount_client $name 3 || echo "$peer: killing the process of $name" >&2
	done
	shopt -s nullglob
	for file in "$dir"/pids/*; do # the data is deleted next, so nothing needs a clean stop
		pid=$(cat "$file")
		ended "$pid" || kill -KILL -- "-$pid" || status=1 # its group: an orphan of mfsmaster may spin
		await 30 ended "$pid" || status=1
	done
	clean_up
	rm -rf --one-file-system "$dir"
	return $status
}

main() {
	case $action:$dir in
	check:* | remount:/* | drain:/* | evict:/* | settle:/* | ranks:/* | failover:/* | down:/*) "$action" ;;
	up:/*)
		mkdir "$dir"
		mkdir "$dir"/{log,pids,mnt-a,mnt-b}
		up
		;;
	*) die "usage: $0 check | up DIR | remount DIR | drain DIR | evict DIR | settle DIR | ranks DIR | failover DIR | down DIR, where DIR is absolute" ;;
	esac
}
