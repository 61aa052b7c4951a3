// Package logged has the faults that test whether a mount ever reports success for data that is lost
// or wrong. Programs on the guest host log their calls while the fault happens. Package model then
// compares each log with what another host reads, and with the losses that are listed.
//
//	programs ── calls ──▶ the guest's mount ── capstan lost, or the events ──┐
//	    └────── logs ───────────────────────────────────────────────────────┼──▶ model.Judge
//	                      another host's mount ── files ────────────────────┘
//
// No loss is accepted until the logs have ended. After that, the mount must sync and unmount
// without an error.
//
// Start at trial.go. crash.go, migrate.go and jobs.go have the kinds, and program.go logs the calls.
package logged
