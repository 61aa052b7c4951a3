// Package sessiontable has the states of a session, on its rank and in its client: what each state
// allows, and which event or timer leads to which other. Ranks and clients run these tables,
// docs/reference/session-tables.md is generated from them, and the package's tests explore them.
//
//	           V          V+K          grace           wanted
//	open ──▶ stale ──▶ silent ◀──────▶ missing ──▶ evicting ──▶ … ──▶ fenced ──▶ absent
//	  ▲────────┴──────────┴───────────────┘ renewal
//
// The package is pure. Start at rank.go and client.go; times.go has the timers.
package sessiontable
