package tracecheck

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/caps"
)

// version is that of the events which the rules are written for.
const version = 1

// Begin is the line that precedes the events of a daemon.
type Begin struct {
	Kind    string `json:"kind"` // "begin"
	Version int    `json:"version"`
	Daemon  string `json:"daemon"`
}

// End is the last line of a trace.
type End struct {
	Kind    string `json:"kind"` // "end"
	Events  int    `json:"events"`
	Dropped uint64 `json:"dropped"`
	Error   string `json:"error,omitempty"` // why a daemon was not traced to the end
}

// line has the fields of Begin, End and the events that the checker reads.
type line struct {
	Kind   string `json:"kind"`
	Daemon string `json:"daemon"`

	Version int    `json:"version"`
	Events  int    `json:"events"`
	Dropped uint64 `json:"dropped"`
	Error   string `json:"error"`

	Seq    *uint64 `json:"seq"`
	Ino    string  `json:"ino"`
	Name   string  `json:"name"`
	Lock   string  `json:"lock"`
	Role   string  `json:"role"`
	From   string  `json:"from"`
	To     string  `json:"to"`
	Client string  `json:"client"`
	Caps   string  `json:"caps"`
	CapSeq uint32  `json:"cap_seq"`

	number int
	bits   caps.Bits // Caps
}

const (
	roleAuth    = "auth"
	roleReplica = "replica"
)

// shown are the kinds that tell a client its caps.
var shown = []string{"grant", "reply", "revoke", "revoke-again", "trunc", "range"}

func parse(text []byte, number int) (*line, error) {
	l := &line{number: number}
	if err := json.Unmarshal(text, l); err != nil {
		return nil, err
	}
	var needed []string
	switch {
	case l.Kind == "begin" || l.Kind == "end":
		return l, nil
	case l.Kind == "lock":
		needed = []string{l.Lock, l.From, l.To}
	case l.Kind == "set":
		needed = []string{l.Lock, l.To}
	case l.Kind == "update" || l.Kind == "seize" || slices.Contains(shown, l.Kind):
		needed = []string{l.Client, l.Caps}
	case l.Kind == "release" || l.Kind == "drop":
		needed = []string{l.Client}
	case l.Kind == "":
		return nil, errors.New("it has no kind")
	case l.Kind != "park" && l.Kind != "lease-revoke" && l.Kind != "evict" && l.Kind != "regroup":
		return nil, fmt.Errorf("unknown kind %q", l.Kind)
	}
	if l.Seq == nil || l.Ino == "" || slices.Contains(needed, "") {
		return nil, fmt.Errorf("a field of a %s event is missing", l.Kind)
	}
	if l.Role != "" && l.Role != roleAuth && l.Role != roleReplica {
		return nil, fmt.Errorf("unknown role %q", l.Role)
	}
	var err error
	l.bits, err = caps.Parse(l.Caps)
	return l, err
}
