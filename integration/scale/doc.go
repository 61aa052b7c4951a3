// Package scale looks for costs that grow faster than the job needs. A row grows one thing on real
// mounts, to a usual size and to ten times that, and measures the same operations at each size.
//
//	row ── system calls ──▶ mounts ──▶ rank ──▶ OSDs
//	                          └── counters, CPU, memory ──▶ results ──▶ table and verdict
//
// Only counted costs can fail a row. Times are printed, because they depend on the machine.
//
// `make scale` and `make scale-short` run TestScale. Start at rows_test.go, then
// bench_test.go and verdict_test.go.
package scale
