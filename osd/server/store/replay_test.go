package store

import (
	"bytes"
	"errors"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/crashdisk"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/osd/server/store/storetest"
	"github.com/capstan-fs/capstan/wire"
)

// heldSync is a disk on which every sync of the block file waits for leave, and every sync of the log is told.
type heldSync struct {
	*crashdisk.Disk
	leave  chan struct{}
	logged chan struct{}
	begun  chan struct{} // a sync of the block file
}

func (d heldSync) Open(name string) (crashdisk.File, error) {
	f, err := d.Disk.Open(name)
	if err == nil && (name == blockName || name == walName) {
		f = heldFile{f, d, name}
	}
	return f, err
}

type heldFile struct {
	crashdisk.File
	d    heldSync
	name string
}

func (f heldFile) Sync() error {
	if f.name == blockName {
		f.d.begun <- struct{}{}
		<-f.d.leave
		return f.File.Sync()
	}
	err := f.File.Sync()
	f.d.logged <- struct{}{}
	return err
}

// halfCommitted leaves a store behind whose process died in a commit: the log was durable, the data of its large
// write was not known to be. Object "o" was 'a' and was to become 'b', and "behind" came in the same commit.
func halfCommitted(t *testing.T) (disk *crashdisk.Disk, logBefore []byte) {
	t.Helper()
	disk = crashdisk.New(1)
	o := tight()
	o.FS = disk
	s := mustOpen(t, "sim", o)
	if err := storetest.Do(s, put("o", 1, 0, fill(64<<10, 'a'))); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	d := heldSync{disk, make(chan struct{}, 100), make(chan struct{}, 100), make(chan struct{}, 100)}
	o.FS = d
	d.leave <- struct{}{} // Open syncs once
	s = mustOpen(t, "sim", o)
	<-d.logged
	<-d.begun
	told := make(chan error, 3)
	submit := func(name string, n uint64, data []byte) {
		s.Submit(put(name, n, 0, data), func(err error) { told <- err })
	}
	submit("first", 2, fill(64<<10, 'f'))
	<-d.logged
	<-d.begun
	submit("o", 3, fill(64<<10, 'b')) // these two gather behind the first
	submit("behind", 4, []byte("behind"))
	disk.Corrupt(walName, func(b []byte) []byte { logBefore = bytes.Clone(b); return b })
	d.leave <- struct{}{}
	if err := <-told; err != nil {
		t.Fatal(err)
	}
	<-d.logged
	s.mu.Lock()
	for s.aloft > 0 && s.failed == nil {
		s.room.Wait()
	}
	err := s.failed
	s.mu.Unlock()
	if err != nil || len(told) != 0 {
		t.Errorf("%d were told before the data was durable (%v)", len(told), err)
	}
	disk.Kill()
	close(d.leave)
	s.Close()
	return disk, logBefore
}

// Data and log are synced at the same time, so either may be lost without the other.
func TestDataAndLogAreLostSeparately(t *testing.T) {
	replace := func(old, new []byte) func([]byte) []byte {
		return func(b []byte) []byte {
			if !bytes.Contains(b, old) {
				t.Errorf("%d times %q is not there", len(old), old[0])
			}
			return bytes.Replace(b, old, new, 1)
		}
	}
	for _, c := range []struct {
		what string
		file string
		lose func(logBefore []byte) func([]byte) []byte
		kept bool
	}{
		{"nothing", walName, func([]byte) func([]byte) []byte { return func(b []byte) []byte { return b } }, true},
		{"the data", blockName, func([]byte) func([]byte) []byte { return replace(fill(64<<10, 'b'), make([]byte, 64<<10)) }, false},
		{"a sector of the data", blockName, func([]byte) func([]byte) []byte { return replace(fill(512, 'b'), make([]byte, 512)) }, false},
		{"the log", walName, func(before []byte) func([]byte) []byte { return func([]byte) []byte { return before } }, false},
	} {
		t.Run(c.what, func(t *testing.T) {
			disk, logBefore := halfCommitted(t)
			if err := disk.Corrupt(c.file, c.lose(logBefore)); err != nil {
				t.Fatal(err)
			}
			o := tight()
			o.FS = disk
			want, behind := fill(64<<10, 'a'), 0
			if c.kept {
				want, behind = fill(64<<10, 'b'), 6
			}
			for _, when := range []string{"after the crash", "opened again"} {
				s := mustOpen(t, "sim", o)
				got := make([]byte, 64<<10)
				if _, err := s.Read(pgA, "first", 0, got); err != nil || !bytes.Equal(got, fill(64<<10, 'f')) {
					t.Errorf("%s: what was acknowledged is %q… (%v)", when, got[:1], err)
				}
				if _, err := s.Read(pgA, "o", 0, got); err != nil || !bytes.Equal(got, want) {
					t.Errorf("%s: %q… (%v), want %q", when, got[:1], err, want[:1])
				}
				if n, _ := s.Read(pgA, "behind", 0, got); n != behind {
					t.Errorf("%s: %d bytes of what came behind it, want %d", when, n, behind)
				}
				if err := s.verify(); err != nil {
					t.Errorf("%s: %v", when, err)
				}
				if err := storetest.Do(s, put("new", 9, 0, fill(64<<10, 'n'))); err != nil {
					t.Errorf("%s: %v", when, err)
				}
				if err := s.Close(); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// What the log says to have been durable is not taken for missing when it is damaged: only its block is bad.
func TestDamageDoesNotEndTheLog(t *testing.T) {
	disk := crashdisk.New(1)
	o := tight()
	o.FS = disk
	s := mustOpen(t, "sim", o)
	for n, name := range []string{"large", "behind", "witness"} {
		if err := storetest.Do(s, put(name, uint64(n+1), 0, fill(64<<10>>(8*n), name[0]))); err != nil {
			t.Fatal(err)
		}
	}
	disk.Kill()
	s.Close()
	disk.Corrupt(blockName, func(b []byte) []byte { return bytes.Replace(b, []byte("llll"), []byte("lxll"), 1) })
	s = mustOpen(t, "sim", o)
	defer s.Close()
	got := make([]byte, 64<<10)
	if _, err := s.Read(pgA, "large", 0, got); !errors.Is(err, ErrBadBlock) {
		t.Errorf("a damaged block: %v", err)
	}
	if n, err := s.Read(pgA, "behind", 0, got); n != 256 || err != nil {
		t.Errorf("behind it: %d bytes, %v", n, err)
	}
}

// Records of version 1 were written when their data was durable already: the last one of a log as well.
func TestOldRecordsAreNotDoubted(t *testing.T) {
	disk := crashdisk.New(1)
	o := tight()
	o.FS = disk
	s := mustOpen(t, "sim", o)
	at, ring := s.w.Mark(), s.wal.ring
	at.Inc = s.header.Inc
	disk.Kill()
	s.Close()
	for version, size := range map[byte]uint64{txnOldest: 3 * BlockBytes, txnVersion: 0} {
		pl := &plan{t: put("o", 1, 0, nil), ends: []int{1}}
		pl.ops = []op{{kind: opBlocks, refs: []ref{{5, 1}, {6, 2}, {7, 3}}}} // nothing has these checksums
		rec := pl.encode([]byte{partFirst | partLast})
		rec[1] = version
		w := journal.NewWriter(at, at.Inc+1, o.Limits)
		w.Append(rec)
		off, b, _ := w.Next()
		f, err := disk.Open(walName)
		if err != nil {
			t.Fatal(err)
		}
		log := walFile{f, ring}
		if err := log.write(off, b); err != nil {
			t.Fatal(err)
		}
		c := &Store{o: o, pgs: map[wire.PGID]*pgState{}, wal: log, alloc: newAllocator(100), header: journal.Header{Expire: at, Inc: at.Inc, Start: at.Pos, Durable: at.Pos}}
		if c.data.f, err = disk.Open(blockName); err != nil {
			t.Fatal(err)
		}
		got := uint64(0)
		if _, err := c.readLog(func(_ journal.Pos, pl *plan, err error) error {
			if err == nil {
				got += uint64(len(pl.ops[0].refs)) * BlockBytes
			}
			return err
		}); err != nil || got != size {
			t.Errorf("version %d: %d bytes without their data, want %d (%v)", version, got, size, err)
		}
	}
}
