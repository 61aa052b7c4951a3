package mapfile

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

func withPGs(n uint32) Copy {
	m := (&clustermap.OSDMap{}).Next()
	m.Pools[1] = clustermap.Pool{ID: 1, Size: 1, MinSize: 1, PGNum: n}
	for num := range n {
		m.SetPG(wire.PGID{Pool: 1, Num: num}, clustermap.PGConfig{Interval: 1, InSync: []wire.Member{{}}})
	}
	return Copy{OSD: m.Seal(), FS: (&clustermap.FSMap{}).Clone()}
}

func (c Copy) next() Copy {
	pg := wire.PGID{Pool: 1}
	cfg := c.OSD.PGs[pg]
	cfg.Interval++
	c.OSD = c.OSD.Next()
	c.OSD.SetPG(pg, cfg)
	return c
}

func store(t *testing.T, l *Log, c Copy) int {
	t.Helper()
	n, err := l.Store(c)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func expect(t *testing.T, path string, want Copy) {
	t.Helper()
	if got, err := ReadCopy(path); err != nil || !got.OSD.Equal(want.OSD) || !got.FS.Equal(want.FS) {
		t.Fatalf("the file does not hold epoch %d: %v", want.OSD.Epoch, err)
	}
}

func TestLogWritesWhatChanged(t *testing.T) {
	l, c := &Log{Path: filepath.Join(t.TempDir(), Name)}, withPGs(4096)
	payload, err := c.Encode()
	if err == nil {
		err = OSDCopy.Write(l.Path, payload) // as 0.2.0 left it
	}
	if err != nil {
		t.Fatal(err)
	}
	expect(t, l.Path, c)
	whole := store(t, l, c)
	c = c.next().next()
	c.FS = c.FS.Clone()
	c.FS.Epoch++
	if n := store(t, l, c); n > 200 {
		t.Errorf("one changed PG cost %d bytes, and the map has %d", n, whole)
	}
	expect(t, l.Path, c)
	l.changes, c = maxChanges, c.next()
	if n := store(t, l, c); n < whole {
		t.Errorf("a long log was not replaced: %d bytes", n)
	}
	expect(t, l.Path, c)
}

func TestLogSurvivesACrashAndRefusesDamage(t *testing.T) {
	l, first := &Log{Path: filepath.Join(t.TempDir(), Name)}, withPGs(1)
	var files [2][]byte
	for i, c := range []Copy{first, first.next()} {
		store(t, l, c)
		var err error
		if files[i], err = os.ReadFile(l.Path); err != nil {
			t.Fatal(err)
		}
	}
	put := func(b []byte) {
		if err := os.WriteFile(l.Path, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for i := range files[1] {
		if i >= len(files[0]) { // the record is partly or wholly written, and the header is not
			put(slices.Concat(files[0], files[1][len(files[0]):i+1]))
			expect(t, l.Path, first)
		}
		flipped := slices.Clone(files[1])
		flipped[i] ^= 1
		for _, b := range [][]byte{files[1][:i], flipped} {
			put(b)
			if _, err := ReadCopy(l.Path); err == nil {
				t.Fatalf("accepted damage at byte %d", i)
			}
		}
	}
}
