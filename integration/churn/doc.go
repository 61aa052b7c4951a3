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
// Start at run.go, then operations.go and calls.go.
//
// # Running it
//
// It needs root. A seed takes about two minutes on two cores.
//
//	make churn                           # one new seed
//	make churn SEED=1 SEEDS=20 JOBS=3    # seeds 1 to 20, three clusters at a time
//	make churn SEED=7 LOGS=/tmp/logs     # keeps the logs of all hosts
//	make churn COMPRESS=on               # or off; by default, odd seeds compress
//	make churn FAULTS=pair LASTS=17      # only these kinds of fault, each for 17 s
//
// A failure prints the broken rule, the last calls and the command that repeats the seed. A seed
// repeats the faults, but not the timing, on which the workers' later choices depend. So repeat it
// a few times.
//
// # What a run does
//
// The cluster is that of `make faults`, with TLS and keys. It has two ranks, a data pool coded as
// 2+1, and a pool with two replicas. There are four mounts: a plain one, one with `restart` and the disk
// cache, one of the previous release, and one that squashes root.
// A second cluster is the mirror's target. With every third seed
// the servers are encrypted, and lose power while they rotate their secret. `ENCRYPTED=1` or
// `ENCRYPTED=0` overrides that choice.
//
// With compression, both pools are compressed, and the workers write text and random bytes as well
// as runs of one byte. One more event turns compression off for a while.
//
//  1. Three workers each run operations in one user's home, on random mounts, as that user, another
//     user or root. They write, map, truncate, punch, link and rename. They take snapshots, also in
//     groups, schedule, clone and restore them, purge and undelete files, run the mirror, migrate
//     directories, move files between the pools, and set and exceed quotas. Users try to keep more
//     than their quota in snapshots, and to delete what root has protected. They lock files, read
//     whole homes in batches, and upload, download and delete files through an S3 gateway, which
//     suffers no fault itself.
//  2. Meanwhile six kinds of fault happen, a mount is taken over, and the cluster fills up, in
//     random order. The test counts operations between these events, so a busy machine only makes
//     it longer. One fault pairs a client with a server, and one is an absent writer on a fourth
//     mount. With every hundredth seed, that one is away for five minutes. Another fault kills the
//     process of that mount under the logged programs of `make faults`.
//  3. The workers stop. All mounts and snapshots must equal the model, and fsck must be clean.
//     No file may have objects in two pools.
//  4. Two of the three disks are destroyed, and the lost PGs are given up. The test reads every
//     file, live and in snapshots, and then writes, truncates and removes some. It overwrites
//     linked, cloned and striped samples in place, and accepts the rest of the damage.
//
// # Rules
//
//   - A call returns what it returns on the model. It may instead fail with ENOSPC while space is
//     short, with EDQUOT near a quota, and with EXDEV between quotas.
//   - A failed call changes nothing that anybody can read, on its own mount or another. Only a punch
//     may have zeroed a part of its range.
//   - Calls on the victim of a fault may fail or be lost. So may the data of a failed fsync. Then
//     only the files that they named may differ.
//   - Nobody changes more than what they named and may change. Nothing that a user does makes
//     another's call or root's command fail.
//   - Snapshots, clones, restores and the mirror equal the model. A snapshot shows one instant,
//     also of a busy mapping. Inode numbers are at most 2^53.
//   - A restore that is refused changes nothing, and one that runs out of space leaves no temporary
//     entry. A round of the mirror names what it lacks, and the next one catches up.
//   - A user's limit holds until it is changed.
//   - No mount is evicted unless it was the victim, or late for a new rank. A late mount may lose
//     nothing.
//   - Beyond the redundancy, each file is right or fails with EIO, and then `capstan damage ls`
//     names it. No rank stops. What is overwritten is readable again, and no damage is known once
//     all is accepted.
//
// The model has no file times, ACLs, locks or layouts. The differential test compares the first
// three. Snapshots are taken only of a whole home or of all homes. `revoke_deadline` is two
// minutes, so that load evicts nobody. The balancer acts on the least load, in the homes that have no pin.
// Read replicas do so in all homes.
//
// # Add an operation
//
// Write a `func(*turn) error` in one of the files `integration/churn/op_*.go`, and give it a row in
// `operations.go`: its name, weight, callers, and whether it must run alone.
//
//   - System calls that a local file system has too go through `turn.calls`, which applies the
//     rules.
//   - Run a command with `turn.capstan`. Compare the result with `checkCopy`, `checkHome` or
//     `checkTree`.
//   - Return `errSkipped` if there is nothing to work on. Report anything wrong with `turn.report`.
//
// # Known failures
//
// known.go can list a fault that is not fixed yet, with a narrow signature. A run then prints it
// and goes on. An entry needs an example in known_test.go, and a line under "Known issues" in the
// changelog that ends with `<!-- churn: NAME -->`.
package churn
