// Package walk is the shell of fsck: it reads the objects of a rank, has package fsck judge
// them, and writes what a repair changes, its old bytes first.
//
//	list metadata ─▶ read directories, index ─▶ list data ─▶ fsck.Sieve ─▶ Check
//	     └── the journals are copied all the while (follow.go) ──▶
//
// listed.go takes unchanged objects from the state of an interrupted check. passes.go and recheck.go
// tell damage from work in progress.
//
// subtree.go reads one subtree instead, and namespace.go looks up single names and paths.
//
// The damage commands (docs/internals/damage.md) rest on inventory.go and snapfiles.go: hurt.go lists
// damage, and online.go repairs it beside running ranks.
//
// Start at read.go, then run.go, undo.go, flush.go.
package walk
