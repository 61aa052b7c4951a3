package fuse

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/capstan-fs/capstan/internal/base/mountstate"
)

const (
	opLockWait = 33

	// minorPairedInterrupts is the first version in which an INTERRUPT has the number of its
	// request plus one.
	minorPairedInterrupts = 28
	// maxCrashes processes may die with a request in flight before it is taken for the cause.
	maxCrashes = 5
	trimPeriod = 5 * time.Second
)

// inherited are the requests that the previous process read and did not answer. The kernel does not
// send them again.
type inherited struct {
	d        *device
	slots    []*mountstate.Slot   // in the order of their numbers
	finisher *fuse.ProtocolServer // answers those that have taken effect
	crashed  bool
}

func uniqueOf(req []byte) uint64 { return binary.NativeEndian.Uint64(req[8:]) }

// inherit takes the place of the INIT exchange for a connection that another process has served.
func (d *device) inherit(state *mountstate.State, finisher fuse.RawFileSystem, opt *fuse.MountOptions) (*inherited, error) {
	t := &inherited{d: d, finisher: fuse.NewProtocolServer(finisher, logPanics(*opt, d.log)), crashed: !state.Clean}
	init, p, err := readInit(bytes.Clone(state.Init[:binary.NativeEndian.Uint32(state.Init[:])]))
	if err != nil {
		return nil, err
	}
	d.protocol, d.slots, d.arrivals.lastID = p, &state.Requests, uint64(state.Generation)<<40
	d.init = init
	for _, ps := range []*fuse.ProtocolServer{d.ps, t.finisher} {
		if _, st := ps.HandleRequest([][]byte{init}, [][]byte{make([]byte, maxHead)}); !st.Ok() {
			return nil, fmt.Errorf("repeat the kernel's INIT request: %v", st)
		}
	}
	for _, s := range d.slots.Inherited() {
		if d.stillOpen(s) {
			t.slots = append(t.slots, s)
		} else {
			d.slots.Put(s)
		}
	}
	slices.SortFunc(t.slots, func(a, b *mountstate.Slot) int { return byUnique(a, uniqueOf(b.Request())) })
	return t, nil
}

func byUnique(s *mountstate.Slot, unique uint64) int {
	return cmp.Compare(uniqueOf(s.Request()), unique)
}

// stillOpen reports whether an inherited request has yet to be served. Its process may have died
// just after writing the reply, or during a read, which the kernel then fails.
func (d *device) stillOpen(s *mountstate.Slot) bool {
	req := s.Request()
	complete := s.Begun || len(req) < 4000 // one page is copied whole
	switch opcode(req) {
	case opForget, opBatchForget:
		return complete && !s.Begun // a reference too many is harmless, one too few is not
	case opNotifyReply:
		return false
	case opInterrupt:
		return true
	}
	if complete && !s.Replying {
		return true
	}
	if d.protocol.minor < minorPairedInterrupts {
		d.refuse(&job{unique: uniqueOf(req), slot: s}, opcode(req)) // without effect if it was answered
		return false
	}
	// An empty reply to the request's INTERRUPT changes nothing, and fails if the request is over.
	probe := job{unique: uniqueOf(req) | 1}
	probe.answered(0, 0)
	return d.notify(probe.head[:outHeader]) == nil
}

func (t *inherited) has(unique uint64) bool {
	_, found := slices.BinarySearchFunc(t.slots, unique, byUnique)
	return found
}

func (t *inherited) progress() (all []*mountstate.Progress) {
	for _, s := range t.slots {
		all = append(all, &s.Progress)
	}
	return all
}

// repeat starts the requests. It is called before any new one is read.
func (t *inherited) repeat() {
	d := t.d
	for _, s := range t.slots {
		s.Replying = false
		j := d.accept(s)
		if j == nil {
			d.notice(s)
			continue
		}
		if t.crashed && opcode(s.Request()) != opLockWait {
			s.Crashes++
		}
		ps := t.serverFor(s)
		d.workers.all.Go(func() { d.work(ps, j) })
	}
}

// serverFor returns nil for a request that must fail.
func (t *inherited) serverFor(s *mountstate.Slot) *fuse.ProtocolServer {
	switch stage := s.Progress.Stage; {
	case stage == mountstate.Uncertain || s.Crashes >= maxCrashes:
		t.d.log.Error().Str("op", nameOf(opcode(s.Request()))).Uint8("crashes", s.Crashes).
			Msg("a request of the previous mount process cannot be repeated safely: it fails with EIO")
		return nil
	case stage == mountstate.Written, stage == mountstate.Applied && opcode(s.Request()) != opWrite:
		return t.finisher
	}
	return t.d.ps
}

// drain gives the requests in flight, other than lock waits, some time to end.
func (d *device) drain(limit time.Duration) {
	busy := func() (some bool) {
		d.open.each(func(j *job) { some = some || opcode(j.slot.Request()) != opLockWait })
		return some
	}
	for end := time.Now().Add(limit); busy() && time.Now().Before(end); {
		time.Sleep(drainPoll)
	}
}

// trimSlots frees the memory of large requests that are over, until stop is closed.
func (d *device) trimSlots(stop <-chan struct{}) {
	for tick := time.Tick(trimPeriod); ; {
		select {
		case <-stop:
			return
		case <-tick:
		}
		err := d.slots.Trim()
		d.open.each(func(j *job) { err = cmp.Or(err, j.slot.Shrink()) }) // a small request may wait for long
		if err != nil {
			d.log.Warn().Err(err).Msg("free request buffers")
		}
	}
}
