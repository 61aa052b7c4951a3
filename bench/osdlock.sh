#!/bin/bash
# Measures the CPU time for which a read of 110 KB holds an OSD's lock, in the working tree and in an
# older revision. It builds osd/server/lockbench_test.go into both, and alternates between them.
#
#   BASE=a594c16 ROUNDS=5 READS=20000 bench/osdlock.sh
set -euo pipefail
cd "$(dirname "$0")/.."
base=${BASE:-a594c16} rounds=${ROUNDS:-5} reads=${READS:-20000}
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# build NAME TREE replaces the type of the lock, without changing the tree.
build() {
	sed "s|sync.Mutex // the core's lock|timedMutex|" "$2/osd/server/server.go" >"$tmp/$1.go"
	printf '{"Replace": {"%s": "%s", "%s": "%s"}}' "$2/osd/server/server.go" "$tmp/$1.go" \
		"$2/osd/server/lockbench_test.go" "$PWD/osd/server/lockbench_test.go" >"$tmp/$1.json"
	go test -C "$2" -vet=off -c -tags osdlock -overlay "$tmp/$1.json" -o "$tmp/$1.test" ./osd/server
}

# median NAME LOAD is that of the nanoseconds under the lock.
median() {
	grep "^$1 $2" "$tmp/all" | grep -o '[0-9.]* locked-ns' | sort -n | awk '{ v[NR] = $1 } END { print v[int((NR + 1) / 2)] }'
}

mkdir "$tmp/tree"
git archive "$base" | tar -x -C "$tmp/tree"
build base "$tmp/tree"
build new "$PWD"
for ((round = 1; round <= rounds; round++)); do
	for name in base new; do
		"$tmp/$name.test" -test.run '^$' -test.bench Lock -test.benchtime "${reads}x" >"$tmp/out" || { cat "$tmp/out"; exit 1; }
		grep locked-ns "$tmp/out" | sed "s|^BenchmarkLock/|$name |" | tee -a "$tmp/all"
	done
done
for load in readers batches; do
	awk -v load=$load -v rev="$base" -v base="$(median base $load)" -v new="$(median new $load)" 'BEGIN {
		printf "%s: the lock allows %.0f reads a second in %s and %.0f now, %.1f times as many\n", load, 1e9 / base, rev, 1e9 / new, base / new
	}'
done
