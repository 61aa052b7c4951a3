package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/osd/internal/throttle"
	"github.com/capstan-fs/capstan/wire"
)

// Open opens the store in dir, or makes one when the directory is empty and o.Create is set.
// What the log holds is applied; when Open returns everything is in the metadata database.
func Open(dir string, o Options) (*Store, error) {
	o.fill(dir)
	s, err := openStore(dir, o, false)
	if errors.Is(err, ErrCorrupt) && !o.simulated() {
		s, err = openStore(dir, o, true)
	}
	if err != nil {
		return nil, fmt.Errorf("store %s: %w", dir, err)
	}
	s.wg.Add(3 + maxFlyers)
	for range maxFlyers {
		go s.flyLoop()
	}
	go s.commitLoop()
	go s.commitLoop()
	go s.checkpointLoop()
	s.wg.Go(s.syncLoop)
	if s.audit != nil {
		s.wg.Go(s.auditLoop)
	}
	if !o.manualRekey {
		s.wg.Go(s.rekeyLoop)
	}
	return s, nil
}

func (o *Options) simulated() bool {
	_, ok := o.FS.(cells)
	return ok
}

// openStore does the work of Open. If thorough, it trusts nothing that can be derived again.
func openStore(dir string, o Options, thorough bool) (_ *Store, err error) {
	s := &Store{o: o, dir: dir, pgs: map[wire.PGID]*pgState{}, scattered: map[place]uint32{}, omap: newOmapTree(),
		kick: make(chan struct{}, 1), stop: make(chan struct{}), host: &host{leaving: make(chan struct{})}}
	s.rekey.work = make(chan struct{}, 1)
	s.work.L, s.room.L, s.fly.L, s.down.L = &s.mu, &s.mu, &s.mu, &s.mu
	s.synced.L = &s.mu
	s.unsynced = throttle.NewWindow(unsyncedWindow)
	s.held.pgs = map[wire.PGID]bool{}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.closeFiles())
		}
	}()
	sp, err := s.openDirectory()
	if err != nil {
		return nil, err
	}
	names, err := o.FS.List()
	if err != nil {
		return nil, err
	}
	suspect := slices.Contains(names, suspectName)
	thorough = thorough || suspect
	var metaBytes int64
	if o.simulated() {
		s.meta = openCells(o.FS.(cells))
	} else if s.meta, metaBytes, err = openMeta(dir, thorough); err != nil {
		return nil, err
	}
	if err := s.openData(sp); err != nil {
		return nil, err
	}
	if err := s.openLog(); err != nil {
		return nil, err
	}
	if err := s.load(thorough); err != nil {
		return nil, err
	}
	if metaBytes > o.inlineAudit {
		s.audit = newAudit(s.meta)
	} else if !s.rebuilt {
		if err := newAudit(s.meta).finish(); err != nil {
			return nil, err
		}
	}
	if err := s.recover(); err != nil {
		return nil, err
	}
	if suspect {
		err = o.FS.Remove(suspectName)
	}
	return s, err
}

// openDirectory reads store.json, after making the store if that is due.
func (s *Store) openDirectory() (sp super, err error) {
	makeMeta := func() error { return nil }
	if !s.o.simulated() {
		s.host.dir = s.dir
		makeMeta = func() error {
			m, err := openBolt(filepath.Join(s.dir, metaName))
			if err != nil {
				return err
			}
			return m.close()
		}
		if s.o.Create {
			if err := os.MkdirAll(s.dir, 0o700); err != nil {
				return sp, err
			}
		}
	}
	if sp, s.fresh, err = prepare(s.o.FS, makeMeta, s.o); err == nil {
		s.uuid, err = sp.uuid()
	}
	return sp, err
}

// openData opens the device or the block files, and sizes the allocator.
func (s *Store) openData(sp super) (err error) {
	was, size := sp, int64(0)
	switch {
	case sp.Device != "":
		s.noPunch, s.host.metaOnly = true, true
		size, err = s.data.openDevice(&sp, s.o.Device, os.O_RDWR)
	case s.o.Device != "":
		err = fmt.Errorf("%w: it keeps its data in a file, not on %s; give the device to a new OSD", ErrForeign, s.o.Device)
	default:
		size, err = s.data.openFiles(s.o.FS, &sp, s.o.Bytes)
	}
	if err == nil && sp != was {
		err = writeSuper(s.o.FS, sp)
	}
	if err != nil {
		return err
	}
	s.o.Device = sp.Device
	s.data.hints()
	if sp.Device == "" {
		s.data.f = patientFile{s.data.f, s.host, true}
		if s.data.direct != nil {
			s.data.direct = patientFile{s.data.direct, s.host, true}
		}
	}
	s.alloc = newAllocator(uint64(size/BlockBytes) + 1)
	s.alloc.db = s.meta
	if s.fresh {
		s.swept = s.alloc.total // it is one hole
	}
	return nil
}

func (s *Store) openLog() error {
	f, err := open(s.o.FS, walName)
	if err != nil {
		return err
	}
	s.wal.f = patientFile{f, s.host, false}
	ring, err := checkHeader(f, walName, walMagic, s.uuid)
	if err != nil {
		return err
	}
	if window := s.o.Limits.Window(); window < BlockBytes { // the zeros behind a run go there
		return fmt.Errorf("the limits of %s leave %d bytes behind its end, less than a block", walName, window)
	}
	s.wal.ring = journal.Ring{Base: BlockBytes, Size: ring}
	if least := int64(s.o.Limits.Window()) + int64(journal.FrameBytes(s.o.Limits.Record)); ring < least {
		return fmt.Errorf("%w: %s holds %d bytes, %d are needed with these limits", ErrCorrupt, walName, ring, least)
	}
	return nil
}
