package tracecheck

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
)

// Limits of a trace. Its length has none.
const (
	MaxLineBytes = 1 << 20
	MaxObjects   = 4_000_000 // locks and inodes with caps, of one daemon
	MaxDaemons   = 1024
)

// Illegal is a step that the lock tables forbid.
type Illegal struct {
	Line   int
	Daemon string
	Object string
	Lock   string
	State  string // empty if the trace has not shown it
	Why    string
}

func (e *Illegal) Error() string {
	where := e.Object + ", " + e.Lock
	if e.Daemon != "" {
		where = e.Daemon + ", " + where
	}
	if e.State != "" {
		where += " in " + e.State
	}
	return fmt.Sprintf("line %d: illegal step: %s: %s", e.Line, where, e.Why)
}

// ErrIncomplete is wrapped by the error for a trace that shows no illegal step but may hide one.
var ErrIncomplete = errors.New("incomplete trace")

// Summary counts what was checked.
type Summary struct {
	Events  int
	Moves   int // of locks
	Caps    int // messages that tell a client its caps
	Daemons int
}

// Checker verifies a trace, or several that follow each other.
type Checker struct {
	Summary
	tables  tables
	lines   int
	daemons map[string]*history
	events  int   // since the last end line
	doubt   error // the first reason why a step may be missing
}

// New returns a checker that has read nothing.
func New() *Checker { return &Checker{tables: loadTables(), daemons: map[string]*history{}} }

// Check reads a whole trace. The error is an *Illegal for the first illegal step. Any other means
// that the trace has no verdict.
func Check(r io.Reader) (Summary, error) {
	c := New()
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, MaxLineBytes)
	for lines.Scan() {
		if err := c.Line(lines.Bytes()); err != nil {
			return c.Summary, err
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return c.Summary, fmt.Errorf("line %d is longer than %d bytes: this is not a trace", c.lines+1, MaxLineBytes)
	} else if lines.Err() != nil {
		return c.Summary, lines.Err()
	}
	return c.Summary, c.Finish()
}

// Line checks the next line. After an error the checker must not be used.
func (c *Checker) Line(text []byte) error {
	if c.lines++; c.lines == 1 {
		text = bytes.TrimPrefix(text, []byte("\ufeff"))
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return nil
	}
	l, err := parse(text, c.lines)
	if err != nil {
		return fmt.Errorf("line %d is cut off or is not a trace event: %w", c.lines, err)
	}
	switch l.Kind {
	case "begin":
		c.begin(l)
	case "end":
		c.end(l)
	default:
		err = c.event(l)
	}
	if err == nil && len(c.daemons) > MaxDaemons {
		return fmt.Errorf("line %d: the trace names more than %d daemons", c.lines, MaxDaemons)
	}
	return err
}

// Finish returns nil if the lines so far make a complete trace with at least one step.
func (c *Checker) Finish() error {
	switch {
	case c.doubt != nil:
		return c.doubt
	case len(c.daemons) > 0:
		return fmt.Errorf("%w: it stops at line %d without an end line", ErrIncomplete, c.lines)
	case c.Moves+c.Caps == 0:
		return errors.New("the trace is empty: it has no lock transition and no cap message")
	}
	return nil
}

func (c *Checker) doubtf(format string, args ...any) {
	if c.doubt == nil {
		c.doubt = fmt.Errorf("%w: line %d: %s", ErrIncomplete, c.lines, fmt.Sprintf(format, args...))
	}
}

func (c *Checker) begin(l *line) {
	if c.daemons[l.Daemon] != nil {
		c.doubtf("a trace of %s begins before the previous one has ended", l.Daemon)
	}
	if l.Version != version {
		c.doubtf("%s wrote events of version %d; only single transitions were checked, the rest needs version %d",
			l.Daemon, l.Version, version)
	}
	c.daemons[l.Daemon] = newHistory(c.tables, l.Version == version)
	c.Daemons++
}

func (c *Checker) end(l *line) {
	switch {
	case l.Dropped > 0:
		c.doubtf("%d events were dropped", l.Dropped)
	case l.Events != c.events:
		c.doubtf("%d events were recorded, and %d are here", l.Events, c.events)
	case l.Error != "":
		c.doubtf("the recording broke off: %s", l.Error)
	}
	clear(c.daemons)
	c.events = 0
}

// historyOf returns the history that l continues. After a gap that is a new one.
func (c *Checker) historyOf(l *line) *history {
	h := c.daemons[l.Daemon]
	switch {
	case h == nil:
		c.doubtf("an event without a begin line; only single transitions were checked")
		h = newHistory(c.tables, false)
		c.Daemons++
	case *l.Seq != h.nextSeq:
		c.doubtf("%s continues with event %d instead of %d: events are missing or out of order", l.Daemon, *l.Seq, h.nextSeq)
		h = newHistory(c.tables, h.full)
	}
	c.daemons[l.Daemon], h.nextSeq = h, *l.Seq+1
	return h
}

func (c *Checker) event(l *line) error {
	h := c.historyOf(l)
	var found *Illegal
	switch {
	case l.Kind == "lock" || l.Kind == "set":
		found = h.move(l)
		c.Moves++
	case !h.full:
	case l.Kind == "regroup":
		h.regrouped[l.Ino] = l.number
	case slices.Contains(shown, l.Kind):
		found = h.show(l)
		c.Caps++
	case l.Kind == "update" || l.Kind == "seize" || l.Kind == "release" || l.Kind == "drop":
		h.takeBack(l)
	}
	if found != nil {
		return found
	}
	c.events++
	c.Events++
	if h.size() > MaxObjects {
		return fmt.Errorf("line %d: %s has more than %d objects: record a shorter trace", c.lines, l.Daemon, MaxObjects)
	}
	return nil
}
