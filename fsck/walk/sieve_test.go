package walk

import (
	"context"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/internal/extsort"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// tree is a small synthetic tree whose objects a test changes.
type tree struct {
	omaps   map[string]map[string][]byte
	headers map[string][]byte
	data    map[string]uint64
	entries []*mds.EntryRecord
}

func copyTree(t *testing.T, s *synthetic) *tree {
	x := &tree{omaps: map[string]map[string][]byte{}, headers: map[string][]byte{}, data: map[string]uint64{}}
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	must(s.List(t.Context(), 2, func(objs []wire.PGObject, _, _ int) { x.data[objs[0].Name] = objs[0].Size }))
	must(s.List(t.Context(), 1, func(objs []wire.PGObject, _, _ int) {
		name := objs[0].Name
		x.omaps[name] = map[string][]byte{}
		must(metaPool{s, 1}.pages(t.Context(), name, func(p page) error {
			for _, kv := range p.pairs {
				x.omaps[name][kv.Key] = kv.Val
			}
			for _, kv := range p.xattrs {
				x.headers[name] = kv.Val
			}
			return nil
		}))
	}))
	j, err := followJournals(t.Context(), s, syntheticParams, []wire.Rank{0}, &scratch{space: &extsort.Space{}}, func(err error) { t.Error(err) })
	must(err)
	must(j.drain(t.Context(), func(string, int, int) {}, func(_ wire.Rank, e *mds.EntryRecord) error {
		x.entries = append(x.entries, e)
		return nil
	}))
	must(j.close())
	return x
}

func pick[V any](rng *rand.Rand, in map[string]V) string {
	return slices.Sorted(maps.Keys(in))[rng.IntN(len(in))]
}

// spoilField changes one number or flag of a record.
func spoilField(rng *rand.Rand, record any) {
	var fields []reflect.Value
	var collect func(v reflect.Value)
	collect = func(v reflect.Value) {
		switch v = reflect.Indirect(v); {
		case v.Kind() == reflect.Struct:
			for i := range v.NumField() {
				collect(v.Field(i))
			}
		case v.Kind() == reflect.Slice:
			for i := range v.Len() {
				collect(v.Index(i))
			}
		case v.CanSet() && (v.CanUint() || v.CanInt()):
			fields = append(fields, v)
		}
	}
	collect(reflect.ValueOf(record))
	by := []int64{-1, 1, 5}[rng.IntN(3)]
	if v := fields[rng.IntN(len(fields))]; v.CanUint() {
		v.SetUint(v.Uint() + uint64(by))
	} else {
		v.SetInt(v.Int() + by)
	}
}

func (x *tree) damage(rng *rand.Rand) {
	object, other := pick(rng, x.omaps), pick(rng, x.omaps)
	if len(x.omaps[object]) == 0 {
		object = mds.DirObjectName(linksDir)
	}
	if len(x.omaps[object]) == 0 {
		return
	}
	key := pick(rng, x.omaps[object])
	val := x.omaps[object][key]
	switch how := rng.IntN(16); {
	case how == 0:
		delete(x.omaps, object)
	case how == 1:
		delete(x.omaps[object], key)
	case how <= 3:
		if how == 3 {
			delete(x.omaps[object], key)
		}
		x.omaps[other][key] = val
	case how == 4:
		x.data[wire.DataObject(2, fileIno(0, rng.IntN(500)), uint64(rng.IntN(2))).Name] = 2
	case how <= 8:
		if h, err := mds.DecodeHeaderBytes(x.headers[object]); err == nil {
			spoilField(rng, &h)
			x.headers[object] = mds.EncodeRecord(&h)
		}
	default:
		if rec, err := mds.DecodeDentry(val); err == nil {
			spoilField(rng, &rec)
			x.omaps[object][key] = mds.EncodeRecord(&rec)
		} else {
			x.omaps[object][key] = []byte{1}
		}
	}
}

// facts is what a Model and a Sieve have in common.
type facts interface {
	Entry(wire.Rank, *mds.EntryRecord) error
	Header(wire.Ino, []wire.KV)
	Dentry(wire.Ino, string, []byte)
	IndexKey(string, string, []byte)
	DataIn(uint32, string, uint64)
}

func (x *tree) feed(t *testing.T, to facts) {
	for _, e := range x.entries {
		if err := to.Entry(0, e); err != nil {
			t.Fatal(err)
		}
	}
	for object, omap := range x.omaps {
		kind, n, _ := mds.MetaObject(object)
		if kind == mds.MetaDir {
			to.Header(wire.Ino(n), []wire.KV{{Key: mds.HeaderXattr, Val: x.headers[object]}})
		}
		for key, val := range omap {
			if kind == mds.MetaDir {
				to.Dentry(wire.Ino(n), key, val)
			} else {
				to.IndexKey(object, key, val)
			}
		}
	}
	for object, size := range x.data {
		to.DataIn(2, object, size)
	}
}

func describe(found []fsck.Finding) (lines []string) {
	for _, f := range found {
		lines = append(lines, f.Key()+" "+f.Path)
	}
	slices.Sort(lines)
	return lines
}

// A model that holds everything is the oracle.
func TestSieveHidesNoDamage(t *testing.T) {
	s, codes := newSynthetic(t, 32), map[fsck.Code]bool{}
	sound := copyTree(t, s)
	for seed := range uint64(300) {
		x, rng := &tree{map[string]map[string][]byte{}, maps.Clone(sound.headers), maps.Clone(sound.data), sound.entries}, rand.New(rand.NewPCG(seed, 0))
		for object, omap := range sound.omaps {
			x.omaps[object] = maps.Clone(omap)
		}
		for range 1 + seed%4 {
			x.damage(rng)
		}
		if seed%10 == 0 { // a loop
			key := mds.DentryKey(dirName(1))
			if from, to := x.omaps[mds.DirObjectName(wire.RootIno)], x.omaps[mds.DirObjectName(dirIno(11))]; from[key] != nil && to != nil {
				to[key] = from[key]
				delete(from, key)
			}
		}
		p := syntheticParams
		p.Live = seed%3 == 0
		whole := fsck.New(p)
		sieve := fsck.NewSieve(p, (&scratch{space: &extsort.Space{}}).forSieve(context.Background(), 0, func(string, int, int) {}))
		x.feed(t, whole)
		x.feed(t, sieve)
		sifted, err := sieve.Finish(nil)
		if err != nil {
			t.Fatal(err)
		}
		found := whole.Check()
		if got, want := describe(sifted.Check()), describe(found); !slices.Equal(got, want) {
			t.Fatalf("seed %d: found\n%q, want\n%q", seed, got, want)
		}
		for _, f := range found {
			codes[f.Code] = true
		}
	}
	if len(codes) < 20 {
		t.Errorf("the damage was of only %d kinds: %v", len(codes), codes)
	}
}

// Programs that sort the facts themselves use this way.
func TestAddInodeFoldsPlainFiles(t *testing.T) {
	m := fsck.New(syntheticParams)
	if err := m.Entry(0, mds.SegmentHead(fileIno(9, 0), 2<<40)); err != nil {
		t.Fatal(err)
	}
	m.BeginInodes()
	for f, size := range []uint64{1, 2} {
		ino, kv := fileIno(1, f+1), pairOf(fileName(f), homeRecord(fileName(f), fileInode(1, f+1)))
		m.AddInode(&fsck.InodeFacts{Ino: ino, Dentries: []fsck.StoredDentry{{Dir: wire.RootIno, Key: kv.Key, Val: kv.Val}}, Indexed: true,
			Index: mds.EncodeRecord(&mds.IndexRecord{Dir: wire.RootIno, Name: fileName(f)}), Blocks: []fsck.Block{{Size: size, Pool: 2}}})
	}
	if n := m.Sum().Inodes; n != 1 { // before a check, only folded ones count
		t.Errorf("%d inodes are folded", n)
	}
	if found := describe(m.Check()); !slices.Contains(found, "DATA_BEYOND_SIZE "+fileIno(1, 2).String()+" /"+fileName(1)) {
		t.Errorf("found %q", found)
	}
}
