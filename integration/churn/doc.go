// Package churn tests all features together against a model, on a secure cluster under faults.
//
//	seed ─┬─▶ a worker for each home ─▶ operation ─┬─▶ mounts ──────────┬─▶ finding ─▶ known?
//	      │                                        └─▶ local directory ─┘
//	      └─▶ faults, a takeover, a full cluster, and last the loss of two disks
//
// A home is one user's directory. Its worker runs one operation at a time there, as the owner, another
// user or root, so the model is exact although the workers run in parallel. An operation that spans
// homes runs alone. A finding is a broken rule. It fails the run unless known.go lists it.
//
// Start at run.go, then operations.go and calls.go. docs/internals/churn.md has the rules.
package churn
