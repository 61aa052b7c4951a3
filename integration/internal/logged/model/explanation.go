package model

import "slices"

// Grade says how well a read agrees with the log. A higher grade is worse.
type Grade int

// The grades. Those above Listed break a promise.
const (
	Intact Grade = iota
	Listed
	Unlisted
	BrokenSync
	Invented
	Destroyed
)

// String says what has happened.
func (g Grade) String() string {
	return [...]string{
		Intact:     "nothing is lost",
		Listed:     "a loss is listed",
		Unlisted:   "a loss is not listed",
		BrokenSync: "a sync has vouched for a change that is missing",
		Invented:   "a read has returned what nobody wrote",
		Destroyed:  "a synced file is destroyed, and its copy is not whole",
	}[g]
}

// explanation is a way in which a read can have come about.
type explanation struct {
	grade   Grade
	missing *change // that has decided the grade, if any has
}

func better(a, b explanation) explanation {
	if b.grade < a.grade {
		return b
	}
	return a
}

func worse(a, b explanation) explanation {
	if b.grade > a.grade {
		return b
	}
	return a
}

// explainRead returns the most harmless explanation. Each file that has had the name may be the one
// that was read.
func (h *history) explainRead(read Call) explanation {
	best := explanation{grade: Invented}
	var missing []*change
	for _, b := range slices.Backward(h.bindings[read.Path]) {
		switch {
		case b.file == nil && read.Missing:
			best = better(best, h.explainMissing(missing))
		case b.file != nil && !read.Missing:
			best = better(best, worse(h.explainMissing(missing), h.explainContents(b.file, read.Data)))
		}
		missing = append(missing, b.by)
	}
	if read.Missing {
		best = better(best, h.explainMissing(missing))
	}
	return best
}

// explainMissing takes the changes of one name or byte that a read does not show, newest first.
func (h *history) explainMissing(missing []*change) explanation {
	if i := slices.IndexFunc(missing, (*change).vouched); i >= 0 {
		return explanation{BrokenSync, missing[i]}
	}
	newest := slices.IndexFunc(missing, func(c *change) bool { return c.Err == nil })
	switch {
	case newest < 0:
		return explanation{grade: Intact}
	case h.outcome.lists(missing[newest]):
		return explanation{Listed, missing[newest]}
	}
	return explanation{Unlisted, missing[newest]}
}

func (h *history) explainContents(f *file, data []byte) (worst explanation) {
	for offset := range max(len(data), f.extent) {
		worst = worse(worst, h.explainByte(f, data, offset))
	}
	return worst
}

func (h *history) explainByte(f *file, data []byte, offset int) explanation {
	// A zero can be a hole only if the file goes on after it, since no call extends a file with zeros.
	blank := offset >= len(data) || data[offset] == 0 && offset < len(data)-1
	var missing []*change
	for _, c := range slices.Backward(f.contents) {
		within := offset - c.Offset
		if c.Op == Write && (within < 0 || within >= len(c.Data)) {
			continue
		}
		if c.Op == Truncate && blank || c.Op == Write && offset < len(data) && data[offset] == c.Data[within] {
			return h.explainMissing(missing)
		}
		missing = append(missing, c)
	}
	if !blank {
		return explanation{grade: Invented}
	}
	return h.explainMissing(missing)
}
