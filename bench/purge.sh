#!/usr/bin/env bash
# Compares `capstan purge --apply` with `find -atime -delete` on a mount, in alternating rounds of one
# run. Each deletes a fresh tree that no client caches. The last line has the median rates.
#
#   bench/purge.sh     (root; ROUNDS, DIRS, FILES per directory, BYTES per file, UP: flags of dev up)
set -euo pipefail
top=$(cd "$(dirname "$0")/.." && pwd)
out=$(mktemp -d /var/tmp/capstan-purge.XXXXXX)
mnt=$out/mnt dirs=${DIRS:-20} files=${FILES:-1000} rounds=${ROUNDS:-3}
export CAPSTAN_CONF=$out/cluster/capstan.conf
capstan() { "$out/capstan" "$@"; }
end() {
	! mountpoint -q "$mnt" || capstan umount "$mnt"
	[ ! -e "$CAPSTAN_CONF" ] || capstan dev down --dir "$out/cluster" >/dev/null
	rm -rf --one-file-system "$out"
}
trap end EXIT

fill() {
	for dir in $(seq "$dirs"); do
		mkdir -p "$mnt/tree/$dir"
		(
			cd "$mnt/tree/$dir"
			[ "${BYTES:-0}" = 0 ] || head -c $((files * BYTES)) /dev/zero | split -a 7 -d -b "$BYTES"
			seq -f x%07.0f 0 $((files - 1)) | xargs touch -a -d '40 days ago'
		)
	done
	capstan umount "$mnt" && capstan mount "$mnt" && sleep 2
}

by_find() { find "$mnt/tree" -type f -atime +30 -delete; }
by_purge() { capstan purge "$mnt/tree" --unused 1s --apply --quiet; } # ctime cannot be set back

measure() {
	fill >/dev/null
	local start=$EPOCHREALTIME
	"by_$1" >/dev/null
	awk -v n=$((dirs * files)) -v a="$start" -v b="$EPOCHREALTIME" 'BEGIN { printf "%.0f\n", n / (b - a) }' >>"$out/$1"
	[ -z "$(find "$mnt/tree" -type f -print -quit)" ] || { echo "$1 has left files" >&2 && exit 1; }
	echo "$1: $(tail -1 "$out/$1") files/s"
	rm -r "$mnt/tree"
}

median() { sort -n "$out/$1" | sed -n "$(((rounds + 1) / 2))p"; }

mkdir "$mnt"
go build -C "$top" -o "$out/capstan" ./cmd/capstan
read -ra up <<<"${UP:-}"
capstan dev up --dir "$out/cluster" "${up[@]}" >/dev/null
capstan mount "$mnt" >/dev/null
for _ in $(seq "$rounds"); do
	measure find
	measure purge
done
awk -v f="$(median find)" -v p="$(median purge)" 'BEGIN { printf "median: find %d, purge %d files/s, ratio %.1f\n", f, p, p / f }'
