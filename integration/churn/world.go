package churn

import (
	"errors"
	"fmt"
	"path"
	"sync"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

// world is what all workers share.
type world struct {
	compressed bool // see compression.go

	t       *testing.T // workers only log to it
	cluster *site.Cluster
	standby *harness.Node // has the second cluster, and mounts it
	program string        // a copy of capstan that every user may run
	homes   []*home
	gateway *gateway // nil: none runs
	// squashed has a key that squashes root. It serves only the plain calls of users, and is never a victim.
	squashed *site.Client

	met        tally // known failures
	operations tally
	refused    tally // calls that only the mount may refuse, by their error

	// A restore names its snapshot by the millisecond, so two of one directory must not begin together.
	restoringFromRoot sync.Mutex

	// gate is held by every operation: shared by most, and exclusively by those that run alone. The
	// fields below change only under the exclusive lock, so they are constant for any one operation.
	gate            sync.RWMutex
	harm            site.Harm
	evictions       evictions
	destroyed       bool     // more than the redundancy covers
	rootSnapshots   []string // of the directory of all homes
	mirrorSnapshots bool     // users have some in the mirror's target
}

// homesDir holds the homes, at the root of the file system.
const homesDir = "home"

// home is one user's directory and its model. It belongs to its worker, and to operations that run alone.
type home struct {
	uid       int
	model     string        // the local directory
	tree      filetree.Tree // as last read from there
	snapshots []snapshot
	scheduled bool // has had its schedule
	thin      bool // its files are in thinPool

	formerStates charge
}

// snapshot is a home at one instant.
type snapshot struct {
	dir  string // where the home appears, from the root of the file system
	own  bool   // a snapshot of the home itself, and not of homesDir
	tree filetree.Tree
}

func (h *home) name() string { return fmt.Sprint("u", h.uid) }

// dir is the home's path from the root of the file system.
func (h *home) dir() string { return path.Join(homesDir, h.name()) }

// reload reads the model after a change.
func (h *home) reload() (err error) {
	h.tree, err = filetree.Read(h.model)
	return err
}

// adopt changes the model where it differs from tree. The caller has judged those differences.
func (h *home) adopt(tree filetree.Tree) error {
	if err := filetree.Impose(h.model, tree); err != nil {
		return err
	}
	return h.reload()
}

// judge counts the findings that are known failures, and returns the others.
func (w *world) judge(findings ...finding) (unknown error) {
	met := map[string]finding{}
	for _, f := range findings {
		if name := knownAs(f); name != "" {
			met[name] = f
		} else {
			unknown = errors.Join(unknown, f)
		}
	}
	for name, f := range met {
		if w.met.add(name) {
			w.t.Logf("known failure %s: %v", name, f)
		}
	}
	return unknown
}

// alone runs change while no operation does.
func (w *world) alone(change func()) {
	w.gate.Lock()
	defer w.gate.Unlock()
	change()
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}
