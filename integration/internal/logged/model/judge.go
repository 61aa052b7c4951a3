package model

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
)

// Finding is a broken promise.
type Finding struct {
	Grade Grade
	Path  string
	Seen  string // what showed it
}

// String is one line.
func (f Finding) String() string { return fmt.Sprintf("%s: %v (%s)", f.Path, f.Grade, f.Seen) }

// Verdict is the result of Judge. Its counts show how much a trial has tested.
type Verdict struct {
	Findings []Finding
	Vouched  int // changes
	Listed   int // reads that showed a listed loss
}

// Judge checks each read in a log, and then the outcome. The log is in the order of the calls, and
// has every change of the outcome's files. No loss may have been accepted before its last sync.
func Judge(log []Call, outcome Outcome) Verdict {
	var v Verdict
	h := newHistory(outcome)
	for i, call := range log {
		if call.Op != Read {
			h.apply(entry{call, i})
		} else if call.Err == nil {
			v.add(h.explainRead(call), call.Path, fmt.Sprintf("call %d read %s", i, describe(call)))
		}
	}

	names := slices.AppendSeq(slices.Collect(maps.Keys(h.bindings)), maps.Keys(outcome.Files))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		read := outcome.read(name)
		v.add(h.explainRead(read), name, "another host read "+describe(read))
	}
	for _, f := range h.files {
		if f.creation.vouched() && !f.doomed && len(f.names) > 1 && !h.hasAName(f) {
			v.add(explanation{BrokenSync, f.creation}, f.names[0], fmt.Sprintf("the file is under none of its names %q", f.names))
		}
	}
	for _, c := range h.copies {
		name := c.copy.names[0]
		if !outcome.has(c.original, c.data) && !outcome.has(name, c.copy.intended) {
			v.add(explanation{grade: Destroyed}, c.original, fmt.Sprintf("in %s another host read %s", name, describe(outcome.read(name))))
		}
	}
	for _, c := range h.changes {
		if c.vouched() {
			v.Vouched++
		}
	}
	return v
}

func (v *Verdict) add(e explanation, path, seen string) {
	if e.grade == Listed {
		v.Listed++
	}
	if e.grade <= Listed {
		return
	}
	if c := e.missing; c != nil {
		seen += fmt.Sprintf("; call %d, %s, is missing", c.index, c.Op)
		if c.vouched() {
			seen += fmt.Sprintf(" despite call %d, %s", c.voucher.index, c.voucher.Op)
		}
	}
	v.Findings = append(v.Findings, Finding{Grade: e.grade, Path: path, Seen: seen})
}

// hasAName is false if half of a rename has taken effect, which neither name shows by itself.
func (h *history) hasAName(f *file) bool {
	return slices.ContainsFunc(f.names, func(name string) bool {
		data, exists := h.outcome.Files[name]
		return exists && h.explainContents(f, data).grade < Invented
	})
}

func (o Outcome) read(name string) Call {
	data, exists := o.Files[name]
	return Call{Op: Read, Path: name, Data: data, Missing: !exists}
}

func (o Outcome) has(name string, want []byte) bool {
	return len(want) > 0 && bytes.Equal(o.Files[name], want)
}

func describe(read Call) string {
	if read.Missing {
		return "no such file"
	}
	return fmt.Sprintf("%d bytes, %d of them zero", len(read.Data), bytes.Count(read.Data, []byte{0}))
}
