// Package balancer decides which directories go to another metadata rank, so that no rank is the bottleneck
// while another has time. It is a value that is looked at every second: what the ranks say of their load
// comes in, moves go out, each with a sentence that says why.
//
//	watching ── a plan gains enough ──▶ moving ── all ended ──▶ settling ── measured ──▶ watching
//	                                                                └── it did not help ──▶ moving, back
//
// A plan is one deal: directories with more clients than a rank's fair share are divided over idle ranks (spread.go), of the others
// the busiest rank gives the idlest, again and again (plan.go). All its hand-overs are made together, and measured together (judge.go).
//
// It opens nothing, reads no clock and draws no numbers: hours of it run in a test.
//
// Start at balancer.go, then plan.go.
//
// # Load
//
// A rank measures how much of its time it is busy, and charges that to the directories that its steps
// served (mds/internal/load). Charges halve every `mds_balance_interval`. Each interval, ranks report
// their busiest directories to rank 0, which plans. Its history is lost at failover.
//
// # Planning
//
// A directory moves only if all of these hold (tree.go):
//
//   - Every rank has been active for three intervals, and its own has exceeded `mds_balance_min_load`
//     for as long, and has at least half the load of the busiest.
//   - The plan relieves that rank by `mds_balance_min_gain`.
//   - It has been in use for three intervals, and for as long as its move will take. It needs 15 if
//     a load near it has ended soon after a move, and 30 to 600 by its size if it is only read.
//     A failed move begins that time again.
//   - It has not moved for 30 intervals. This doubles with each move.
//   - It has no export pin on, above or below it.
//   - Files are seldom renamed or linked in or out of it, since that would need two ranks.
//
// The planner repeatedly moves a directory from the busiest rank to the idlest. It prefers the
// highest directory with at most 20 000 entries below it, and takes the children of one that has more
// than a rank's share. A saturated rank hides its true demand, so it is spread over all others.
//
// A directory that is hot in itself is spread over ranks. This slows stat and lookups, so it
// requires twice `mds_balance_min_load` and at least `mds_balance_names` writing clients. The
// planner divides the clients of busy ranks by the number of busy and idle ranks. A directory with
// more clients than this fair share gets one rank per share. One with very many busy subdirectories
// is spread too.
//
// If no load needs to move, a rank that misses its cache gives directories to those with room (memory.go).
//
// # Reverting
//
// After four intervals the balancer measures the plan. Unless the moved load has ended, it reverts if:
//
//   - The ranks together answer less than 95 % of the requests, as when they share a CPU. Planning
//     then pauses for 60 intervals, doubling each time up to 32 times that. A spread directory is
//     reverted only for this reason.
//   - The load has shifted, and the busiest rank would be better off without the plan.
package balancer
