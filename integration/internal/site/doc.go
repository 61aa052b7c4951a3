// Package site runs a cluster as a site installs it, with TLS and keys, and injects faults into it.
// Its three servers and its clients each have a network namespace of their own.
//
//	test ──▶ Injector ── signals, nftables, disks ──▶ servers and clients
//	     ──▶ Cluster.Admin ── capstan status ──▶ monitors
//
// Functions that can fail end the test, so only the test's own goroutine may call them.
//
// Start at cluster.go, then faults.go.
package site
