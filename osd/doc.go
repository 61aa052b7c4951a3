// Package osd is the pure core of an object store daemon. It replicates placement groups (PGs) as
// docs/internals/replication.md describes, and its comments use the rule names of that page.
//
//	client op ──▶ ┌─────┐ ──▶ replies, after commit
//	peer msg  ──▶ │ OSD │ ──▶ messages to peers
//	new map   ──▶ │     │ ──▶ proposals to the monitors
//	durable   ──▶ │     │ ──▶ Store.Submit
//	tick      ──▶ └─────┘ ──▶ reads to be done outside the core
//
// An OSD takes one Step at a time for all its PGs. Every event carries the time of the OSD's
// monotonic clock. Output gathers until Flush, so that a batch of events makes one Repl and one
// acknowledgement for each PG and peer. S is a PG's in-sync set. An entry of its log is committed
// when every member of S has acknowledged it in the current interval.
//
// This package dispatches events and runs clients' operations. Everything else is in the
// components under internal/, which docs/internals/architecture.md introduces.
//
// Start at osd.go (events), pg.go (how the components of a PG are connected), adopt.go (a new
// interval) and op.go.
package osd
