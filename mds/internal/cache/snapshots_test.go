package cache

import (
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/record"
)

// A cut visits this set in one step, so it must not grow with the files that were written once.
func TestFilesLeaveTheWritableSetWithTheirWriters(t *testing.T) {
	f, root := withRoot()
	in := f.create(root, "f", 1<<40, record.ModeReg)
	want := func(when string, n int) {
		t.Helper()
		if len(f.writable) != n {
			t.Errorf("%s, %d files are writable", when, len(f.writable))
		}
	}
	reader, writer := &caps.Record{Client: 1, Issued: caps.FileRd}, &caps.Record{Client: 2, Issued: caps.FileWr}
	for _, rec := range []*caps.Record{reader, writer} {
		f.AddCap(in, rec)
		in.NoteCap(rec)
	}
	in.NoteCap(reader)
	want("with a writer", 1)
	f.RemoveCap(in, writer.Client)
	want("after its release", 0)
	in.EnsureFile()
	in.SetProbing(true)
	in.NoteCap(reader)
	want("during a probe", 1)
	in.SetProbing(false)
	want("after the probe", 0)
}
