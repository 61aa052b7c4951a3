// Package triage decides which half-broken part of a cluster to take out of service, and when it may
// return. The leading monitor owns one Judge. Nothing is stored: a new leader learns it all again from
// the next reports.
//
//	probe reports ──▶ bad links ──▶ the smallest part on all of them ─┐
//	              └─▶ hung and slow disks ────────────────────────────┴─▶ suspects ──▶ quarantine
//
// A part is a daemon, a host or a failure domain. Hosts are told apart by address. A suspect is
// confirmed when the evidence has lasted, and quarantined if the cluster can do without it. It is
// released after a probation in which it runs and nothing speaks against it.
//
// Only OSDs and metadata daemons give evidence. The package is pure; times are nanoseconds.
//
// Start at Decide in judge.go, then links.go, ports.go and disks.go.
// verdicts.go has what the leader asks.
package triage
