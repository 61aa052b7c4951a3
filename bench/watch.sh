#!/usr/bin/env bash
# What an open dashboard and `capstan top` together cost a rank with 500 clients and TLS.
#
#   bench/watch.sh [OUT]    (OUT defaults to /var/tmp/capstan-watch; CLIENTS, TIME, ROWS; CAPSTAN: the binary)
#
# Row "read": each client has something to report and the rank has no requests, so the CPU time that
# watching adds is all of its fixed cost. Rows "private" and "shared": the clients create files as
# fast as they can, and perf finds the share of the rank's samples under accounting and admin commands.
set -euo pipefail
top=$(cd "$(dirname "$0")/.." && pwd)
out=$(realpath -m "${1:-/var/tmp/capstan-watch}")
seconds=${TIME:-20}
mkdir -p "$out"
capstan=$(realpath -m "${CAPSTAN:-$out/capstan}")
[ -n "${CAPSTAN:-}" ] || go build -C "$top" -o "$capstan" ./cmd/capstan
go build -C "$top" -o "$out/clients" ./bench/clients
started=()
down() {
	kill "${started[@]}" 2>/dev/null || true
	started=()
	"$capstan" dev down --dir "$out/cluster" >/dev/null 2>&1 || true
}
trap down EXIT

# watch runs both tools over the network, and asks as a page that shows the locks of the root does.
watch() {
	"$capstan" top --conf "$out/admin.conf" --json --count 0 >"$out/top.json" &
	started+=($!)
	"$capstan" dashboard --conf "$out/admin.conf" --listen 127.0.0.1:0 --token-file "$out/token" >"$out/url" &
	started+=($!)
	until [ -s "$out/url" ]; do sleep 0.1; done
	while sleep 1; do
		curl -sf --noproxy '*' -H "Authorization: Bearer $(<"$out/token")" \
			-o "$out/state.json" "$(<"$out/url")api/state" -o "$out/inode.json" "$(<"$out/url")api/inode?path=/"
	done &
	started+=($!)
	sleep 6
}

# percent prints the share of a CPU that the rank uses during the measured time.
percent() {
	ran() { cat /proc/"$mds"/task/*/schedstat | awk '{ ns += $1 } END { printf "%.0f", ns }'; }
	local before
	before=$(ran)
	sleep "$seconds"
	awk "BEGIN { printf \"%.2f\", ($(ran) - $before) / 1e7 / $seconds }"
}

for row in ${ROWS:-read private shared}; do
	rm -rf "$out/cluster" "$out/admin.conf" "$out/url"
	"$capstan" dev up --secure --dir "$out/cluster" >/dev/null
	"$capstan" auth create watcher --role admin --conf "$out/cluster/capstan.conf" --out "$out/admin.conf" >/dev/null
	mds=$("$capstan" dev status --dir "$out/cluster" | awk '$1 == "mds.a" { print $3 }')
	flags=(-conf "$out/cluster/capstan.conf" -mds "$mds" -clients "${CLIENTS:-500}" -creates 100000000)
	[ "$row" = private ] || flags+=("-$row")
	"$out/clients" "${flags[@]}" &
	started+=($!)
	sleep 8
	if [ "$row" = read ]; then
		sleep 25 # for the flushes of the new files
		alone=$(percent)
		watch
		echo "read: $alone % of a CPU unwatched, $(percent) % watched"
	else
		watch
		perf record -q -e cpu-clock -F 999 -g -p "$mds" -o "$out/$row.perf" -- sleep "$seconds"
		perf script -i "$out/$row.perf" -F comm,ip,sym | awk -v row="$row" -v seconds="$seconds" -v RS= '
			/internal\/([a-z]+\/)?(accounting|usage|admin)\.|topService|UsageReport|[hH]andshake/ { watching++ }
			END { printf "%s: %.2f %% of a CPU, %.2f %% of %d samples\n", row, watching / 10 / seconds, 100 * watching / NR, NR }'
	fi
	[ -s "$out/top.json" ] || { echo "capstan top has printed nothing" >&2; exit 1; }
	down
done
