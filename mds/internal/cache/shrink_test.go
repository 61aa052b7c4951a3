package cache

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestDirfragKeepsNoMemoryForEvictedEntries(t *testing.T) {
	const dirs, files = 20, 3000
	f, root := withRoot()
	f.SetLimit(1)
	var before int64
	for i := range 1 + dirs {
		in := f.create(root, fmt.Sprint(i), wire.FirstFreeIno<<1+wire.Ino(i), record.ModeDir)
		root.Header.Subdirs++
		f.CreateDir(in)
		f.file(in.Dir(), "kept").Pin()
		for j := range files {
			f.file(in.Dir(), fmt.Sprint(j))
		}
		f.FlushAll()
		f.settle()
		for range files {
			f.Trim(true)
			f.DropIdle()
		}
		if n := len(in.Dir().names); n != 1 {
			t.Fatalf("%d names are still cached", n)
		}
		f.pending = nil
		clear(f.objects)
		f.apply(dirObject(wire.RootIno), wire.ObjOp{Kind: wire.ObjCreate}) // the next flush needs it
		if i == 0 {
			f.entries = append(make([][]byte, 0, 2*dirs*files), f.entries...)
		}
		clear(f.entries)
		if i == 0 { // the cache's own tables have their size by now
			before = liveHeap()
		}
	}
	if each := (liveHeap() - before) / dirs; each > 12<<10 {
		t.Errorf("a dirfrag with one cached entry of %d keeps %d bytes", files, each)
	}
	runtime.KeepAlive(f)
}
