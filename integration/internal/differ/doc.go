// Package differ runs random programs on two mounts and on a local ext4, and compares the results.
//
//	seed ──▶ Profile ──▶ []step ─┬─▶ processes on two mounts ──────▶ trace ─┬─▶ compare
//	                             └─▶ processes on a local directory ▶ trace ─┘
//
// A program depends on its profile and seed alone. Each step is a system call of one of several
// processes, which belong to different users and mounts. Two steps may race; then the mounts must
// match the local results for one of the two orders.
//
// Other tests can run steps of their own with a Process.
//
// Start at profiles.go for what is tried, and at compare.go for what may differ.
package differ
