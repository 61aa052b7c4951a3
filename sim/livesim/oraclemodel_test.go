package livesim

import (
	"maps"
	"slices"
)

// verb is the kind of a drawn call.
type verb string

const (
	creates   verb = "create"
	writes    verb = "write"
	fsyncs    verb = "fsync"
	renames   verb = "rename"
	unlinks   verb = "unlink"
	truncates verb = "truncate"
	locks     verb = "lock"
	unlocks   verb = "unlock"
)

// drawnCall is one call of the absent program. Files have numbers, since a name may change its meaning.
type drawnCall struct {
	verb     verb
	file     int
	name, to string
	off      int // or the new size
	data     string
}

// tree is the model of the oracle.
type tree struct {
	names map[string]int
	data  map[int]string
}

// theirs is the number of a file that the peer has created.
const theirs = -1

func (t tree) clone() tree { return tree{maps.Clone(t.names), maps.Clone(t.data)} }

func (t tree) contents() map[string]string {
	all := map[string]string{}
	for name, file := range t.names {
		all[name] = t.data[file]
	}
	return all
}

func resized(data string, size int) string {
	return string(append([]byte(data), make([]byte, size)...)[:size])
}

// apply reports false if the call would fail.
func (t tree) apply(c drawnCall) bool {
	old := t.data[c.file]
	switch c.verb {
	case creates:
		if t.names[c.name] != 0 {
			return false
		}
		t.names[c.name] = c.file
	case writes:
		end := c.off + len(c.data)
		t.data[c.file] = resized(old, c.off) + c.data + old[min(end, len(old)):]
	case truncates:
		t.data[c.file] = resized(old, c.off)
	case renames, unlinks:
		if t.names[c.name] == 0 {
			return false
		}
		if c.verb == renames {
			t.names[c.to] = t.names[c.name]
		}
		delete(t.names, c.name)
	}
	return true
}

// onlyAdds reports whether the call leaves all data in the tree.
func (t tree) onlyAdds(c drawnCall) bool {
	switch c.verb {
	case unlinks:
		return false
	case renames:
		return t.names[c.to] == 0
	case writes, truncates:
		return c.off >= len(t.data[c.file])
	}
	return true
}

// history is all that has happened during one outage.
type history struct {
	start  tree
	calls  []drawnCall // that have succeeded before the return
	waited *drawnCall  // has ended after it; may be nil
	failed bool        // that call
	// conflict makes the peer's change. The result reports whether that is still there.
	conflict func(tree) (stands func(tree) bool)
}

// prefixes returns each number of calls that, with the peer's change somewhere between them, gives the
// contents. The call that has waited may follow all others, or any prefix if it only adds.
func (h history) prefixes(contents map[string]string) (lengths []int) {
	before := h.start.clone()
	for peerAt := 0; peerAt <= len(h.calls); peerAt++ {
		t := before.clone()
		stands := h.conflict(t)
		for n := peerAt; stands(t); n++ {
			if h.explains(t, n, contents) {
				lengths = append(lengths, n)
			}
			if n == len(h.calls) || !t.apply(h.calls[n]) {
				break
			}
		}
		if peerAt < len(h.calls) {
			before.apply(h.calls[peerAt])
		}
	}
	slices.Sort(lengths)
	return slices.Compact(lengths)
}

func (h history) explains(t tree, n int, contents map[string]string) bool {
	if (h.waited == nil || h.failed) && maps.Equal(t.contents(), contents) {
		return true
	}
	if h.waited == nil || n < len(h.calls) && (h.failed || !t.onlyAdds(*h.waited)) {
		return false
	}
	t = t.clone()
	return t.apply(*h.waited) && maps.Equal(t.contents(), contents)
}
