package walk

import (
	"context"
	"fmt"
	"runtime"
	"strconv"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// generated makes up the objects of so many directories with 4095 files each. A directory and its
// files share one index object.
type generated int

const perDir = 4096

func (g generated) List(_ context.Context, pool uint32, each func([]wire.PGObject, int, int)) error {
	for i := range int(g) {
		dir := wire.FirstFreeIno + wire.Ino(i*perDir)
		objs := []wire.PGObject{{Name: mds.DirObjectName(dir)}, {Name: mds.IndexObjectName(dir)}}
		if pool == 2 {
			objs = nil
			for ino := dir + 1; ino < dir+perDir; ino++ {
				objs = append(objs, wire.PGObject{Name: wire.DataObject(2, ino, 0).Name, Size: 1})
			}
		}
		each(objs, i, int(g))
	}
	return nil
}

func (generated) Do(_ context.Context, obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult, error) {
	res := make([]wire.ObjResult, len(ops))
	kind, n, _ := mds.MetaObject(obj.Name)
	switch {
	case kind == mds.MetaJournalHead:
		res[0].Data = journal.Header{Inc: 1}.Encode()
	case kind == mds.MetaJournal && n == 0 && ops[0].Off == 0:
		w := journal.NewWriter(journal.Mark{}, 1, journal.DefaultLimits)
		w.Append(mds.EncodeRecord(mds.SegmentHead(wire.FirstFreeIno+1<<30, 2<<40)))
		_, res[0].Data, _ = w.Next()
	case kind == mds.MetaJournal:
		return uint32(syscall.ENOENT), nil, nil
	case kind == mds.MetaIndex:
		dir := wire.Ino(n * perDir)
		for ino := dir + 1; ino < dir+perDir; ino++ {
			res[0].Pairs = append(res[0].Pairs, wire.KV{Key: mds.IndexKey(ino), Val: mds.EncodeRecord(&mds.IndexRecord{Dir: dir, Name: fileName(ino)})})
		}
	default:
		for ino := wire.Ino(n + 1); ino < wire.Ino(n+perDir); ino++ {
			in := &mds.InodeRecord{}
			in.Ino, in.Mode, in.Nlink, in.Size, in.ObjectSize = ino, syscall.S_IFREG, 1, 1, 4<<20
			rec := mds.DentryRecord{Version: 1, Hash: mds.HashName(fileName(ino)), Kind: mds.DentryHome, Ino: ino, Type: in.Mode, Inode: in}
			res[0].Pairs = append(res[0].Pairs, wire.KV{Key: mds.DentryKey(fileName(ino)), Val: mds.EncodeRecord(&rec)})
		}
	}
	return 0, res, nil
}

func fileName(ino wire.Ino) string { return "file-" + strconv.Itoa(int(ino%perDir)) }

func heapInUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func readGenerated(tb testing.TB, g generated) *fsck.Model {
	m, _, err := read(tb.Context(), g, fsck.Params{MetaPool: 1, DataPool: 2}, nil, nil)
	if err != nil {
		tb.Fatal(err)
	}
	m.Check()
	if s, want := m.Sum(), int(g)*(perDir-1); s.Inodes != want || s.Names != want || s.DataObjects != want {
		tb.Fatalf("%+v, want %d of each", s, want)
	}
	return m
}

// These are enough files to need the temporary file.
func TestSoundFilesTakeNoMemory(t *testing.T) {
	before := heapInUse()
	m := readGenerated(t, 25)
	if grown := heapInUse() - before; grown > 1<<20 {
		t.Errorf("the model of %d files takes %d bytes", m.Sum().Inodes, grown)
	}
	runtime.KeepAlive(m)
}

func BenchmarkCheck(b *testing.B) {
	for _, dirs := range []generated{100, 1000} {
		b.Run(fmt.Sprint("files=", dirs*(perDir-1)), func(b *testing.B) {
			for b.Loop() {
				readGenerated(b, dirs)
			}
			var usage syscall.Rusage
			if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(float64(usage.Maxrss)/1024, "peak-MiB")
		})
	}
}
