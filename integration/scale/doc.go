// Package scale looks for costs that grow faster than the job needs. A row grows one thing on real
// mounts, to a usual size and to ten times that, and measures the same operations at each size.
//
//	row ── system calls ──▶ mounts ──▶ rank ──▶ OSDs
//	                          └── counters, CPU, memory ──▶ results ──▶ table and verdict
//
// Only counted costs can fail a row, except in `sessions`. Times are printed, because they depend on the
// machine.
//
// `make scale` and `make scale-short` run TestScale. Start at rows_test.go, then
// bench_test.go and verdict_test.go.
//
// # Running it
//
// Each row has a new cluster with one rank. `make scale-short` uses smaller sizes and runs three
// rows at once, so its times mean little. It omits `flood`, `snapshots`, `search`, `sessions`
// and the rows beyond the cache.
//
//	make scale RUN='locks|xattrs'
//	make scale RUN=beyond-cache BEYOND=50    # also 50 times the cache
//
// Without `RUN`, `flood` runs alone. Then two rows run at once. `make scale-monitors` and
// `make scale-disks` follow, which measure large clusters. With `RUN` the rows run one after the
// other, and their times are steadier.
//
// `make scale-racks` grows and splits a cluster of twelve real OSDs with a million objects
// (`OBJECTS`), and kills one of its three racks. No call of a mount may fail meanwhile.
//
// # The output
//
// Each line of the output is one operation at one size, followed by its ratios to the first size.
//
//   - `wall`, `mount`, `mds`, `osd` in µs: elapsed time for one call, and the CPU time of all
//     processes of each kind.
//   - `work`, `requests`, `journal B`: the rank's units of work, requests and journal bytes for one
//     call.
//   - `reads`, `writes`: object operations for one call, without journal writes.
//   - `mount`, `mds`, `osd` in MiB: resident memory of the largest process of each kind,
//     afterwards.
//   - `step ms`: the rank's longest step, rounded up to a histogram bucket unless it is the longest
//     so far.
//   - `p99 ms`: latency of a bystander, a mount that sends the rank a request every 10 ms.
//
// A measurement includes the work that mounts and rank defer, and excludes the bystander's counts.
// In the rows beyond the cache, each operation starts on a new mount and uses 2000 random files.
//
// # The verdict
//
// A count may double (triple beyond the cache), plus a small
// fixed margin, unless the row declares that the job needs linear growth. No step may pass the
// rank's bound on work. Periodic work counts for whichever operation runs then, so a size that
// fails is measured again, and the lower of each pair of counts is judged. If it still fails, it is
// compared with a new run of the first size. A loop that no daemon counts shows only in the CPU
// columns, so read their ratios too.
//
// The row `limits` goes exactly to the size limits. One more must fail with the right error, and
// store nothing.
//
// The row `flood` prints the p99 of a bystander that asks every 2 ms, idle and beside eight threads
// of creates on another mount. It fails on no figure. On a small machine the flood also takes the
// bystander's cores, so the row repeats this with the bystander on another cluster, and with
// real-time priority for the bystander and the rank, as if they had hosts of their own. That last
// case is closest to a real cluster.
//
// The row `sessions` takes 200, 2000 and 10 000 sessions of the Go library through the life of a job, in
// ten processes, on one rank and on four. `SESSIONS=200,2000` and `RANKS=1` choose other sizes. The
// library has no call for locks, so the nodes queue for the lock with new sessions of the package below it.
// The row prints what each event costs all ranks together. It fails if a live node is evicted, or if CPU
// time, work, journal or memory grow over one and a half times as fast as the sessions.
// The gate's short form is mds/site_test.go, which counts work.
//
// To add a row, write a function that builds its subject at size `n` and calls `measure` for each
// operation, and list it in `integration/scale/rows_test.go`.
package scale
