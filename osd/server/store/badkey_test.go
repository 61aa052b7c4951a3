package store

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/server/store/storetest"
	"github.com/capstan-fs/capstan/wire"
)

func TestAPairWithAChangedKeyDoesNotLookAbsent(t *testing.T) {
	for _, changed := range []string{"theris", "thewis"} {
		dir := t.TempDir()
		s := mustOpen(t, dir, tight())
		tx := put("dir", 1, 0, nil)
		tx.Objs[0].Muts = []wire.ObjOp{{Kind: wire.ObjOmapSet, Pairs: []wire.KV{
			{Key: "abstract", Val: []byte("1")}, {Key: "thesis", Val: []byte("2")}, {Key: "zebra", Val: []byte("3")},
		}}}
		if err := errors.Join(storetest.Do(s, tx), s.Checkpoint(), s.Close()); err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, metaName)
		b, err := os.ReadFile(path)
		if err := errors.Join(err, os.WriteFile(path, bytes.ReplaceAll(b, []byte("thesis"), []byte(changed)), 0o600)); err != nil {
			t.Fatal(err)
		}
		s = mustOpen(t, dir, tight())
		if kvs, err := s.OmapGet(tx.PG, "dir", []string{"thesis"}); !errors.As(err, new(*osd.BadPair)) {
			t.Errorf("beside %q: %v, %v", changed, kvs, err)
		}
		if kvs, err := s.OmapGet(tx.PG, "dir", []string{"a", "abstract", "zebra", "zz"}); err != nil || len(kvs) != 2 {
			t.Errorf("the other keys: %v, %v", kvs, err)
		}
		tx = put("dir", 2, 0, nil)
		tx.Objs[0].Muts = []wire.ObjOp{{Kind: wire.ObjOmapRemove, Keys: []string{changed}}}
		if err := storetest.Do(s, tx); err != nil {
			t.Fatal(err)
		}
		kvs, err := s.OmapGet(tx.PG, "dir", []string{"thesis"})
		if err := errors.Join(err, s.Close()); err != nil || len(kvs) > 0 {
			t.Errorf("once the bad pair is removed: %v, %v", kvs, err)
		}
	}
}
