// Package client is a mount's view of the file system: sessions with the ranks, a cache that is true
// because caps and leases stand behind it, and blocking calls for fuse/.
//
//	fuse/ ── Lookup, Open, Read … ──▶ ┌────────┐ ── Request ─▶ rank
//	kernel ◀─ Notifier ────────────── │ Client │ ◀─ Reply, CapGrant, Safe ─
//	                                  └────────┘ ── object ops ─▶ OSDs
//
// The work is done by the components in internal/, which wiring.go connects.
// A method of Client begins an operation (internal/op), locks the inodes that it names, and calls
// one of them. Package internal/lock states the order of the locks.
package client
