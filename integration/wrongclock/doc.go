// Package wrongclock gives a process a wall clock that tests can step. Linux has no namespace for that clock.
//
// A capstan that is built with the tag wrongclock, for amd64, adds the seconds in the file $CAPSTAN_CLOCK to each
// reading. All processes of a simulated host map the same file, so a step reaches them at once. `make build-wrongclock`
// builds it.
package wrongclock

// Env names the variable with the path of the file. That holds a signed number of 8 bytes, in the host's order.
const Env = "CAPSTAN_CLOCK"
