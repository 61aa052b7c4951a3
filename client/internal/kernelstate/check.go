package kernelstate

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of what the kernel has.
func (k *State[Dir]) Check(r *invariant.Report) {
	r.Hold(k.syncsBegun-k.syncsEnded <= 1, "one sync of the kernel's size runs at a time")
	r.Hold(max(k.Auth.adopted, k.Auth.lastOfOwner) <= k.Auth.last, "the kernel adopts only changes that were made")
	r.If(k.Gate.holdsReads || k.Gate.holdsWrites, k.draining, "the gate is closed only during a drain")
	r.If(k.Gate.HasFilled(), k.Gate.holdsWrites, "an open gate holds no filled pages")
	r.Hold(k.Holes.flushed <= k.Holes.read, "only holes that were read are flushed")
	r.Hold(min(k.Reads.empty, k.Reads.all) >= 0, "no more READs end than begin")
}
