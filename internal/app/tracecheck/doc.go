// Package tracecheck verifies the output of `capstan trace` against the lock tables.
//
//	lines ──▶ Checker ──▶ one history per daemon ──▶ locks: is the move in the table?
//	          (framing,                          └─▶ caps: does the state allow what clients hold?
//	           numbering)
//
// It shares only the tables with a rank. What a client holds is derived from the messages to and
// from it, so a rank that miscounts its caps is caught. A trace may begin at any moment: what it
// has not shown is unknown, and never a reason for a finding. Leases, the holds of requests and the
// order of events on different daemons are not in a trace, and are not checked.
//
// Start at Checker.Line, then read history.go.
package tracecheck
