package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/trace"
	"github.com/capstan-fs/capstan/wire"
)

// TraceEvent is one line of `capstan trace`. Fields that an event has not are left out.
type TraceEvent trace.Event

// TraceBatch is what has been traced since it was last asked for.
type TraceBatch struct {
	Events  []TraceEvent `json:"events"`
	Dropped uint64       `json:"dropped"` // since the trace began
	On      bool         `json:"on"`
	Version int          `json:"version"` // of the events
}

// TraceOn begins a trace of one inode (and of dentries in it), or of all when name is empty. A
// trace that is on already gives way to it.
func (r *Rank) TraceOn(name string) error {
	var only wire.Ino
	if name != "" {
		in, err := r.explain.Find(name)
		if err != nil {
			return err
		}
		only = in.Ino()
	}
	r.trace.Start(&r.env, only)
	r.engine.Trace = r.trace.Lock
	return nil
}

// TraceOff ends it.
func (r *Rank) TraceOff() {
	r.trace.Stop()
	r.engine.Trace = nil
}

// TraceRead takes up to max events out.
func (r *Rank) TraceRead(max int) TraceBatch {
	events, dropped := r.trace.Read(max)
	b := TraceBatch{Events: []TraceEvent{}, Dropped: dropped, On: r.trace.On(), Version: trace.Version}
	for _, ev := range events {
		b.Events = append(b.Events, TraceEvent(ev))
	}
	return b
}
