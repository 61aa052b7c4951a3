#!/usr/bin/env bash
# The CPU time that a create costs the MDS with 50 to 2000 sessions, in private directories and in
# a shared one. Each row gets a new cluster and the same number of creates.
#
#   bench/clients.sh [OUT]    (OUT defaults to /var/tmp/capstan-clients; CREATES, ROWS; CAPSTAN: the binary)
set -euo pipefail
top=$(cd "$(dirname "$0")/.." && pwd)
out=$(realpath -m "${1:-/var/tmp/capstan-clients}")
mkdir -p "$out"
capstan=$(realpath -m "${CAPSTAN:-$out/capstan}")
[ -n "${CAPSTAN:-}" ] || go build -C "$top" -o "$capstan" ./cmd/capstan
go build -C "$top" -o "$out/clients" ./bench/clients
down() { "$capstan" dev down --dir "$out/cluster" >/dev/null 2>&1 || true; }
trap down EXIT
echo "| clients | directories | MDS CPU µs per create | ratio | of that in user mode | creates/s |"
echo "|--:|---|--:|--:|--:|--:|"
for row in ${ROWS:-50:private 500:private 500:shared 2000:private 2000:shared}; do
	clients=${row%:*} dirs=${row#*:} shared=false
	[ "$dirs" = private ] || shared=true
	rm -rf "$out/cluster"
	"$capstan" dev up --dir "$out/cluster" >/dev/null
	mds=$("$capstan" dev status --dir "$out/cluster" | awk '$1 == "mds.a" { print $3 }')
	result=$("$out/clients" -conf "$out/cluster/capstan.conf" -mds "$mds" -clients "$clients" -shared=$shared -creates "${CREATES:-40000}")
	read -r cpu user rate <<<"$result"
	first=${first:-$cpu}
	echo "| $clients | $dirs | $cpu | $(awk "BEGIN { printf \"%.2f\", $cpu / $first }") | $user | $rate |"
	down
done
