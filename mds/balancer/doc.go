// Package balancer decides which directories go to another metadata rank, so that no rank is the bottleneck
// while another has time. It is a value that is looked at every few seconds: what the ranks say of their load
// comes in, moves go out, each with a sentence that says why.
//
//	watching ── a plan gains enough ──▶ moving ── all ended ──▶ settling ── measured ──▶ watching
//	                                                                └── it did not help ──▶ moving, back
//
// A plan is one deal: directories with more clients than a rank's fair share are divided over idle ranks (spread.go), of the others
// the busiest rank gives the idlest, again and again (plan.go). All its hand-overs are made together, and measured together (judge.go).
//
// What keeps it from doing harm:
//
//	steady      a directory counts with the least of its last three loads: a burst moves nothing
//	min gain    the busiest rank of a plan must become so much less busy than it was
//	min load    a rank with time to spare is no bottleneck, however idle the others are
//	hold        what was moved stays for a while, each time twice as long; so does what is below it
//	undo        the gain is measured; a plan after which less is done, or that the load has overtaken, is taken back
//	rest        when ranks together did less, what they share is the bottleneck: nothing is planned for a while
//	all there   while a rank fails over, starts or is to stop, nothing is planned
//
// It opens nothing, reads no clock and draws no numbers: hours of it run in a test.
//
// Start at balancer.go, then plan.go.
//
// # Load
//
// Each request charges an estimated cost to its directory: 93 µs for a read, 232 µs for a change
// and 3.3 µs per listed entry, as measured by `go run ./bench ranksim`. Charges halve every
// `mds_balance_interval`, and 100 % load is one CPU. Each interval, ranks report their 64 busiest
// directories to rank 0, which plans. Its history is lost at failover.
//
// # Planning
//
// A directory moves only if all of these hold:
//
//   - Every rank has been active for three intervals, and the busiest exceeds
//     `mds_balance_min_load`.
//   - The plan relieves that rank by `mds_balance_min_gain`. A directory counts with the lowest of
//     its last three loads, so bursts move nothing.
//   - It has not moved for 30 intervals. This doubles with each move.
//   - It has no pin on, above or below it.
//
// The planner repeatedly moves a directory from the busiest rank to the idlest. It prefers the
// highest directory with at most 20 000 entries below it. A saturated rank hides its true demand,
// so it is unloaded to a quarter of `mds_balance_min_load`. A rank runs 16 exports at once.
//
// A directory that is hot in itself is spread over ranks. This slows stat and lookups, so it
// requires twice `mds_balance_min_load` and at least `mds_balance_names` writing clients. The
// planner divides the clients of busy ranks by the number of busy and idle ranks. A directory with
// more clients than this fair share gets one rank per share.
//
// # Reverting
//
// After four intervals the balancer measures the plan. It reverts if:
//
//   - Total throughput fell below 95 %, as when ranks share a CPU. Planning then pauses for ten
//     minutes, doubling each time up to 32 times that. A spread directory is reverted only for this
//     reason, and reads do not count for it.
//   - The load of the moved directories fell below 70 % while others stayed busy, which suggests a
//     slow host.
//   - The load has shifted, and the busiest rank would be better off without the plan.
package balancer
