package snapsync

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

// begunPrefix and a pair name a snapshot that a target has until its first round has finished.
const begunPrefix = "mirror-begun-"

// history is the snapshots of a directory that mirrors and restores have taken, oldest first.
type history []Snapshot

func inHistory(name string) bool {
	prefixes := []string{mirrorname.BeforeRestore, mirrorname.Undone, mirrorname.Superseded, begunPrefix}
	return mirrorname.Parse(name).Kind != "" ||
		slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

func (d *liveDir) history() (history, error) { return d.list(inHistory) }

func (h history) where(match func(mirrorname.Name) bool) history {
	return slices.DeleteFunc(slices.Clone(h), func(s Snapshot) bool { return !match(mirrorname.Parse(s.Name)) })
}

func (h history) beginning(prefix string) history {
	return slices.DeleteFunc(slices.Clone(h), func(s Snapshot) bool { return !strings.HasPrefix(s.Name, prefix) })
}

// received returns the rounds of which this is the target; for "", those of any pair.
func (h history) received(pair string) history {
	return h.where(func(n mirrorname.Name) bool { return n.Kind == mirrorname.Received && cmp.Or(pair, n.Pair) == n.Pair })
}

// pairAfter returns the pair of the first round that the target has received after a snapshot, or "".
func (h history) pairAfter(s Snapshot) string {
	for _, round := range h.received("") {
		if round.ID > s.ID {
			return mirrorname.Parse(round.Name).Pair
		}
	}
	return ""
}

// sent returns the rounds of a pair whose source this is. Version 0.3.0 named them like received ones.
func (h history) sent(pair string) history {
	return h.where(func(n mirrorname.Name) bool { return n.Pair == pair && n.Kind != mirrorname.Promoted })
}

// last returns the zero value if there is none.
func (h history) last() Snapshot {
	if len(h) == 0 {
		return Snapshot{}
	}
	return h[len(h)-1]
}

// partner returns the source's snapshot of a round that a target has received.
func (h history) partner(received Snapshot) Snapshot {
	round := mirrorname.Parse(received.Name)
	return h.sent(round.Pair).where(func(n mirrorname.Name) bool { return n.Kind != "" && n.SameRound(round) }).last()
}

// promotion returns what shows that people have worked here since a round.
func (h history) promotion(since Snapshot) Snapshot {
	return slices.DeleteFunc(slices.Clone(h), func(s Snapshot) bool { return s.ID <= since.ID || !mirrorname.Promotes(s.Name) }).last()
}

// common is one state that both sides have in a snapshot.
type common struct {
	source, target Snapshot
	reversed       bool // it went from the present target to the present source
}

// errNoCommon says that the changes of one side are unknown.
var errNoCommon = errors.New("add --overwrite to make the target equal to the source, and keep its present state in a snapshot")

// findCommon returns the zero value before the first round. An error that is not errNoCommon comes with a
// result, and says that the target has work which a round would undo.
func findCommon(sources, targets history, pair, reverse string) (common, error) {
	forward := common{target: targets.received(pair).last()}
	forward.source = sources.partner(forward.target)
	backward := common{source: sources.received(reverse).last(), reversed: true}
	backward.target = targets.partner(backward.source)
	switch promotion := targets.promotion(forward.target); {
	case backward.target.ID > forward.target.ID && sources.promotion(backward.source).ID == 0:
		return backward, errors.New("the target is not empty, and the source is its mirror: to turn them around, " +
			"run capstan mirror promote on the source")
	case backward.target.ID > forward.target.ID:
		return backward, nil
	case forward.target.ID == 0:
		return common{}, nil
	case forward.source.ID == 0:
		return common{}, fmt.Errorf("the snapshot of the round %q was deleted from the source, so its changes are unknown: %w",
			forward.target.Name, errNoCommon)
	case promotion.ID != 0:
		return forward, fmt.Errorf("the target has been promoted, as %q shows: mirror in the other direction, or "+
			"add --overwrite to undo the work there", promotion.Path)
	}
	return forward, nil
}

// A mirror leaves notes in xattrs of the target, which its snapshots then have. They are in the namespace
// trusted, or in user if the caller may not write that.
const (
	notePrefix   = "capstan.mirror."
	lacksNote    = "lacks"    // where the target differs from the source, as treecopy.PathSet encodes it
	carriedNote  = "carried"  // the snapshot is a copy of the source's that was taken at this time
	carrierNote  = "carrier"  // the pair that has made that copy; absent before version 0.7.0
	keepNote     = "keep"     // the number of rounds that the target retains
	originNote   = "origin"   // when the first original of a chain of copies was taken; absent before version 0.7.0
	leftOutNote  = "left-out" // the names of the source's snapshots that the round has not copied, with slashes between
	promotedNote = "promoted" // the name of the snapshot of the last promotion, which may have been deleted
	unownedNote  = "unowned"  // a round without root has given some entries other owners than they have in the source

	maxLacks   = 48 << 10
	maxLeftOut = 32 // names in the note
)

var noteNamespaces = [...]string{"trusted.", "user."}

func readNote(dir *node, note string) (value string, err error) {
	for _, namespace := range noteNamespaces {
		if value, found, err := dir.GetXattr(namespace + notePrefix + note); found || err != nil {
			return value, err
		}
	}
	return "", nil
}

// writeNote removes it for an empty value.
func writeNote(dir *node, note, value string) (err error) {
	if old, err := readNote(dir, note); err != nil || old == value {
		return err
	}
	for _, namespace := range noteNamespaces {
		if value == "" {
			err = dir.RemoveXattr(namespace + notePrefix + note)
		} else {
			err = dir.SetXattr(namespace+notePrefix+note, value)
		}
		if !errors.Is(err, unix.EPERM) && !errors.Is(err, unix.ENODATA) {
			break
		}
	}
	return err
}

// noteIfAllowed does without the note if the target's top directory is locked, as a copy of the source's.
func (d *liveDir) noteIfAllowed(note, value string) error {
	err := writeNote(d.node, note, value)
	if errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}

func (d *liveDir) noteOf(s Snapshot, note string) (string, error) {
	root, err := d.open(s.Name)
	if err != nil {
		return "", err
	}
	defer root.Close()
	value, err := readNote(root, note)
	return value, nofollow.Wrap(s.Path, err)
}

// lacksOf returns where a received snapshot differs from the source's.
func (d *liveDir) lacksOf(s Snapshot) (*treecopy.PathSet, error) {
	if !mirrorname.Parse(s.Name).Incomplete {
		return &treecopy.PathSet{}, nil
	}
	text, textErr := d.noteOf(s, lacksNote)
	leftOut, leftOutErr := d.leftOutOf(s)
	if text == "" && len(leftOut) == 0 { // the note is lost, so any path may differ
		text = "./"
	}
	return treecopy.DecodePaths(text), cmp.Or(textErr, leftOutErr)
}

// noteLeftOut precedes the target's snapshot of a round.
func (d *liveDir) noteLeftOut(names []string) error {
	text := strings.Join(names[:min(len(names), maxLeftOut)], "/")
	return nofollow.Wrap("note the snapshots that the target lacks", writeNote(d.node, leftOutNote, text))
}

// leftOutOf names the source's snapshots that a received round has not copied.
func (d *liveDir) leftOutOf(s Snapshot) ([]string, error) {
	if !mirrorname.Parse(s.Name).Incomplete {
		return nil, nil
	}
	text, err := d.noteOf(s, leftOutNote)
	return nofollow.Names(text), err
}
