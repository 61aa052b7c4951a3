package model

import (
	"bytes"
	"path"
)

// entry is a call with its index in the log.
type entry struct {
	Call
	index int
}

// change is a call that changes a name or a file's contents.
type change struct {
	entry
	file     *file
	destroys bool // it deletes, truncates or replaces a file

	voucher *entry // the first sync that has vouched for it
	// A call on the file, or an fsync of the name's directory, has failed since. As on Linux, the
	// next fsync may then succeed without this change. A sync of the mount may not.
	reported bool
}

func (c *change) vouched() bool { return c.voucher != nil }

func (c *change) changesName() bool { return c.Op != Write && c.Op != Truncate }

func (c *change) changesNameIn(dir string) bool {
	return c.changesName() && (path.Dir(c.Path) == dir || c.Op == Rename && path.Dir(c.To) == dir)
}

// file is what one Create has made.
type file struct {
	names    []string // all that it has had, oldest first
	creation *change
	contents []*change // its writes and truncations
	intended []byte    // its contents if all of those take effect
	extent   int       // the largest size that it can have had
	doomed   bool      // a call may have deleted or replaced it
}

// synced reports whether a sync has vouched for the whole file.
func (f *file) synced() bool {
	for _, c := range f.contents {
		if !c.vouched() {
			return false
		}
	}
	return f.creation.vouched()
}

// binding is the effect of a change on one name.
type binding struct {
	by   *change
	file *file // nil: the change removes the name
}

// copying is the copy of a file that was synced.
type copying struct {
	original string
	data     []byte // of the original
	copy     *file
}

// history is the log so far, by name and by file.
type history struct {
	outcome  Outcome
	changes  []*change
	files    []*file
	latest   map[string]*file // the file that a program means by a name
	bindings map[string][]binding
	copies   []copying
}

func newHistory(outcome Outcome) *history {
	return &history{outcome: outcome, latest: map[string]*file{}, bindings: map[string][]binding{}}
}

// apply adds any call but a Read.
func (h *history) apply(call entry) {
	f := h.latest[call.Path]
	switch call.Op {
	case Create:
		h.create(call)
	case Write:
		h.write(f, call)
	case Truncate:
		c := h.add(f, call)
		c.destroys = true
		f.contents = append(f.contents, c)
		f.intended = nil
	case Rename:
		h.rename(f, call)
	case Unlink:
		c := h.add(f, call)
		c.destroys = true
		f.doomed = true
		h.bind(call.Path, c, nil)
	case Fsync:
		h.vouch(call, func(c *change) bool { return c.file == f && !c.reported && (c == f.creation || !c.changesName()) })
	case FsyncDir:
		h.vouch(call, func(c *change) bool { return c.changesNameIn(call.Path) && !c.reported })
	case SyncUser:
		h.vouch(call, func(c *change) bool { return c.User == call.User && !h.outcome.mayWithhold(c) })
	case SyncAll:
		h.vouch(call, func(c *change) bool { return !h.outcome.mayWithhold(c) })
	case Close, Read:
	}
	if call.Err != nil {
		h.noteFailure(f, call)
	}
}

func (h *history) add(f *file, call entry) *change {
	c := &change{entry: call, file: f}
	h.changes = append(h.changes, c)
	return c
}

func (h *history) bind(name string, by *change, f *file) {
	h.bindings[name] = append(h.bindings[name], binding{by: by, file: f})
	if f != nil {
		f.names = append(f.names, name)
		h.latest[name] = f
	}
}

func (h *history) create(call entry) {
	f := &file{}
	f.creation = h.add(f, call)
	h.files = append(h.files, f)
	h.bind(call.Path, f.creation, f)
	if original := h.latest[call.CopyOf]; original != nil && original.synced() {
		h.copies = append(h.copies, copying{original: call.CopyOf, data: bytes.Clone(original.intended), copy: f})
	}
}

func (h *history) write(f *file, call entry) {
	f.contents = append(f.contents, h.add(f, call))
	end := call.Offset + len(call.Data)
	f.extent = max(f.extent, end)
	if end > len(f.intended) {
		f.intended = append(f.intended, make([]byte, end-len(f.intended))...)
	}
	copy(f.intended[call.Offset:], call.Data)
}

func (h *history) rename(f *file, call entry) {
	c := h.add(f, call)
	// Earlier renames may have been lost, so any file that has had the name may still have it.
	for _, earlier := range h.bindings[call.To] {
		if earlier.file != nil {
			earlier.file.doomed = true
			c.destroys = true
		}
	}
	h.bind(call.Path, c, nil)
	h.bind(call.To, c, f)
}

func (h *history) vouch(sync entry, covers func(*change) bool) {
	if sync.Err != nil {
		return
	}
	for _, c := range h.changes {
		if c.Err == nil && !c.vouched() && covers(c) {
			c.voucher = &sync
		}
	}
}

// noteFailure marks the changes whose loss a failed call may have reported.
func (h *history) noteFailure(f *file, failed entry) {
	onFile := failed.Op == Write || failed.Op == Close || failed.Op == Fsync
	for _, c := range h.changes {
		if onFile && c.file == f || failed.Op == FsyncDir && c.changesNameIn(failed.Path) {
			c.reported = true
		}
	}
}
