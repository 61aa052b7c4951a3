// Package faults injects faults into a cluster of real processes with default timeouts: three servers
// and two clients, each in a network namespace of its own.
//
//	test ── signals, nftables, disks ──▶ servers and mounts
//	     ── system calls ──▶ agents ──▶ mounts
//
// `make faults` runs TestFaults, `make fault-times` TestFaultTimes and `make fault-load` TestLoad.
// Package site has the cluster and the kinds of fault, and package absence those of a lone writer.
// Start at faults_test.go, then checkers_test.go.
package faults
