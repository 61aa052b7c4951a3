// Package livesim runs the real clients, messengers, monitors, OSDs and metadata daemons in one
// process, under the virtual time of testing/synctest and with the default timeouts. Only the
// network is modelled, and there is no kernel.
//
// The package has only tests. A seed fixes the faults and the workload, but not the order in which
// goroutines run, so a failure may take several runs of its seed to repeat.
//
// Start at cluster_test.go. seeded_test.go draws faults that no application may notice, and
// absence_test.go pairs of faults around each timeout. The other tests script theirs.
package livesim
