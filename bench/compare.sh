#!/usr/bin/env bash
# Runs fsbench on several file systems and prints medians and ratios: `make compare`. Needs root.
#
#   PEERS    what to measure (default "capstan loopback"); ratios are the first divided by each other
#              capstan, capstan-tls      the working tree, open or with `dev up --secure`
#              ceph, moosefs, loopback   see peers/
#              PATH or REVISION          another capstan binary, or a git revision to build
#   ROUNDS   runs of each peer, each on a new cluster, with the order reversed every round (3)
#   N, BIG, CAP, ONLY   fsbench's -n, -big, -cap and -only
#   OUT      directory for the clusters, the raw results and table.md (/var/tmp/capstan-compare)
#
# Everything runs in a private network namespace, and in a control group that counts its CPU time.
set -euo pipefail
top=$(cd "$(dirname "$0")/.." && pwd)
out=$(realpath -m "${OUT:-/var/tmp/capstan-compare}")
rounds=${ROUNDS:-3}
read -ra peers <<<"${PEERS:-capstan loopback}"
running=

die() {
	echo "compare: $*" >&2
	exit 1
}

peer() { # peer INDEX ACTION
	local script=capstan
	case ${peers[$1]} in ceph | moosefs | loopback) script=${peers[$1]} ;; esac
	export PEER=${peers[$1]} BINARY=$out/peer$1.bin PEER_SCRIPT=$top/bench/peers/$script.sh PEER_DIR=$out/running
	"$PEER_SCRIPT" "$2" "$PEER_DIR"
}

build() { # build PEER BINARY
	local source=$2.source # a fixed path, so that the next run finds the build cached
	rm -f "$2"
	case $1 in
	ceph | moosefs) ;;
	capstan | capstan-tls) go build -C "$top" -o "$2" ./cmd/capstan ;;
	loopback) go build -C "$top" -o "$2" github.com/hanwen/go-fuse/v2/example/loopback ;;
	*)
		if [ -f "$1" ]; then
			cp "$1" "$2"
			return
		fi
		git -C "$top" cat-file -e "$1^{commit}" 2>/dev/null ||
			die "$1 is not capstan, capstan-tls, ceph, moosefs, loopback, a file or a git revision"
		rm -rf "$source"
		mkdir "$source"
		git -C "$top" archive "$1" | tar -xC "$source"
		go build -C "$source" -buildvcs=false -o "$2" ./cmd/capstan
		rm -r "$source"
		;;
	esac
}

# prepare runs outside the namespace, because builds may download modules.
prepare() {
	local i
	[ "$(id -u)" = 0 ] || die "needs root, for mounts, a network namespace and a control group"
	[[ $rounds =~ ^[1-9][0-9]*$ ]] || die "ROUNDS=$rounds is not a positive number"
	command -v ip >/dev/null || die "ip is missing; run: bench/peers/install.sh"
	[ ! -e "$out/running" ] || die "$out/running exists: another run uses it, or was killed; choose another OUT"
	mkdir -p "$out"
	for i in "${!peers[@]}"; do
		build "${peers[i]}" "$out/peer$i.bin"
		peer "$i" check
		: >"$out/peer$i.json"
	done
	go build -C "$top" -o "$out/fsbench" ./bench/fsbench
}

measure() ( # measure INDEX: a subshell, so that only it and its children join the control group
	echo $BASHPID >"$cgroup/cgroup.procs"
	trap '[ $? = 0 ] || tail -n 5 "$out/up.log" "$out"/running/log/*.out >&2' EXIT
	peer "$1" up >"$out/up.log" 2>&1
	trap - EXIT
	mkdir "$PEER_DIR/mnt-a/x"
	"$out/fsbench" -a "$PEER_DIR/mnt-a/x" -b "$PEER_DIR/mnt-b/x" -cold '"$PEER_SCRIPT" remount "$PEER_DIR"' \
		-cpuacct "$cgroup/$counter" -tree "$go_source/net,$go_source/crypto" \
		${N:+-n "$N"} ${BIG:+-big "$BIG"} ${CAP:+-cap "$CAP"} ${ONLY:+-only "$ONLY"} >>"$out/peer$1.json"
)

finish() {
	[ -z "$running" ] || peer "$running" down
	rmdir "$cgroup" 2>/dev/null || { sleep 2 && rmdir "$cgroup"; } # killed daemons take a moment
}

if [ -z "${COMPARE_IN_NETNS:-}" ]; then
	prepare
	COMPARE_IN_NETNS=1 exec unshare --net "$0"
fi
ip link set lo up
go_source=$(go -C "$top" env GOROOT)/src
if [ -d /sys/fs/cgroup/cpuacct ]; then
	cgroup=/sys/fs/cgroup/cpuacct/capstan-compare-$$ counter=cpuacct.usage
else
	cgroup=/sys/fs/cgroup/capstan-compare-$$ counter=cpu.stat
fi
mkdir "$cgroup"
trap finish EXIT
trap 'exit 1' INT TERM

for ((round = 1; round <= rounds; round++)); do
	for i in "${!peers[@]}"; do
		running=$((round % 2 ? i : ${#peers[@]} - 1 - i))
		echo "$SECONDS s: round $round of $rounds: ${peers[running]}" >&2
		measure "$running"
		peer "$running" down
		running=
	done
done

results=()
for i in "${!peers[@]}"; do results+=("${peers[i]}=$out/peer$i.json"); done
echo "$SECONDS s: writing $out/table.md" >&2
"$out/fsbench" table "${results[@]}" | tee "$out/table.md"
