package auth

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/wire"
)

// rosterOf lists the keys from first to last.
func rosterOf(epoch uint64, first, last wire.KeyID) *keyring.Roster {
	m := &wire.KeyMap{Epoch: epoch}
	for id := first; id <= last; id++ {
		m.Keys = append(m.Keys, id)
	}
	return keyring.RosterOf(m)
}

func TestALargeKeyMapIsRewrittenOnlyAfterManyChanges(t *testing.T) {
	file := &keyMapFile{path: filepath.Join(t.TempDir(), "keymap")}
	var last []byte
	for _, step := range []struct {
		keys      *keyring.Roster
		rewritten bool
	}{
		{rosterOf(2000, 1, 2000), true},
		{rosterOf(2001, 2, 2001), false},
		{rosterOf(2002, 3, 2001), false},
		{rosterOf(2003, 1000, 2001), true}, // the file of changes is now out of date
		{rosterOf(2004, 1001, 2001), false},
	} {
		file.save(step.keys)
		whole, err := os.ReadFile(file.path)
		if err != nil || bytes.Equal(whole, last) == step.rewritten {
			t.Errorf("epoch %d: the whole map should be rewritten: %v (%v)", step.keys.Head().Epoch, step.rewritten, err)
		}
		last = whole
		if got := (&keyMapFile{path: file.path}).load(); !reflect.DeepEqual(got.Map(), step.keys.Map()) {
			t.Errorf("epoch %d: a restart finds %d keys of epoch %d", step.keys.Head().Epoch, got.Len(), got.Head().Epoch)
		}
	}
}

// A key can come and go between two rosters, so that neither lists it.
func TestAKeyThatWasNeverListedLosesItsGrant(t *testing.T) {
	trust := newTrust(false)
	trust.update(rosterOf(2, 1, 2))
	stays := trust.validity(&wire.Identity{Key: 2})
	listed := trust.validity(&wire.Identity{Key: 1})
	newer := trust.validity(&wire.Identity{Key: 5})
	trust.update(rosterOf(3, 2, 2))
	if listed.Err() == nil || newer.Err() != nil {
		t.Fatalf("the revoked key has %v, and the newer key has %v", listed.Err(), newer.Err())
	}
	trust.update(rosterOf(6, 2, 2))
	if newer.Err() == nil || stays.Err() != nil || len(trust.grants) != 1 || len(trust.unlisted) != 0 {
		t.Errorf("the newer key has %v, the key in force has %v, and %d keys have grants", newer.Err(), stays.Err(), len(trust.grants))
	}
}
