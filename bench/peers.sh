# Sourced by the scripts that measure other file systems beside Capstan.

# need_peers PEER...: ends the script, with what is missing, unless all of them can be measured here.
need_peers() {
	local p lacks=()
	for p; do
		[ "$(type -t "run_$p")" = function ] || lacks+=("$p: $(basename "$0") does not know how")
		[ "$p" != ceph ] || "$top/bench/peers/ceph.sh" check || exit 1
	done
	[ ${#lacks[@]} = 0 ] && return
	printf 'not measured, %s\n' "${lacks[@]}" >&2
	exit 1
}

# ceph_up DIR LOG: starts the cluster in the control group ceph; if it does not come up its last words are told.
ceph_up() {
	cg ceph "$top/bench/peers/ceph.sh" up "$1" >"$2" 2>&1 && return
	echo "ceph did not start ($2):" >&2
	tail -5 "$2" >&2
	return 1
}
