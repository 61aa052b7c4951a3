// Package access decides what the holder of a key may send to a daemon, bounds its connections and
// requests, and writes the audit lines.
//
//	hello ─▶ Guard.Screen: instance, connection limits
//	frame ─▶ table ─▶ contents ─▶ requests in flight ─▶ the daemon's handler
//	reply ◀─ audit line for a command or a refusal  ◀──┘
//
// What depends on the state of the file system is left to the ranks (mds/internal/confine).
// Start at table.go.
package access
