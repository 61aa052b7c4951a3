package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/repairlog"
	"github.com/capstan-fs/capstan/internal/base/spare"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/osd/internal/throttle"
	"github.com/capstan-fs/capstan/wire"
)

// Open opens the store in dir, or makes one when the directory is empty and o.Create is set.
// What the log holds is applied; when Open returns everything is in the metadata database.
// Damage is repaired or salvaged where that is possible, and logged in the directory.
func Open(dir string, o Options) (*Store, error) {
	o.fill(dir)
	s, err := openAndRepair(dir, o)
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

// openAndRepair tries the remedies for damage in turn, those that lose nothing first.
func openAndRepair(dir string, o Options) (*Store, error) {
	if o.simulated() {
		return openStore(dir, o, nil)
	}
	if err := spare.Mend(filepath.Join(dir, superName), spare.JSON); err != nil {
		return nil, err
	}
	if err := mendDatabaseHead(dir); err != nil {
		return nil, fmt.Errorf("%s: %w", metaName, err)
	}
	s, cause := openStore(dir, o, nil)
	if !isDamage(cause) && !errors.Is(cause, ErrFormat) { // a garbled head may name another format
		return s, cause
	}
	if err := mendHeads(dir, o); err != nil {
		return nil, cause // it names the same file, and says what to do
	}
	if s, cause = openStore(dir, o, nil); !isDamage(cause) {
		return s, cause
	}
	if s, cause = openStore(dir, o, cause); !isDamage(cause) {
		return s, cause
	}
	if err := salvage(dir, o, cause); err != nil {
		return nil, fmt.Errorf("%w (it cannot be salvaged: %s)", cause, causeOf(err))
	}
	return openStore(dir, o, nil)
}

// causeOf is the text of an error without the advice for a store that does not open.
func causeOf(err error) string { return strings.ReplaceAll(err.Error(), "; "+giveUp, "") }

func newStore(dir string, o Options) *Store {
	s := &Store{o: o, dir: dir, pgs: map[wire.PGID]*pgState{}, scattered: map[place]uint32{}, omap: newOmapTree(),
		kick: make(chan struct{}, 1), stop: make(chan struct{}), host: &host{leaving: make(chan struct{})}}
	s.rekey.work = make(chan struct{}, 1)
	s.work.L, s.room.L, s.fly.L, s.down.L = &s.mu, &s.mu, &s.mu, &s.mu
	s.synced.L = &s.mu
	s.unsynced = throttle.NewWindow(unsyncedWindow)
	s.held.pgs = map[wire.PGID]bool{}
	return s
}

var errSuspect = errors.New("the running store has found damage in " + metaName)

// openStore is one attempt of Open. After damage, it trusts nothing that can be derived again.
func openStore(dir string, o Options, damage error) (_ *Store, err error) {
	s := newStore(dir, o)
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
	if suspect && damage == nil {
		damage = errSuspect
	}
	thorough := damage != nil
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
	if thorough {
		if err := checkAllPages(s.meta); err != nil {
			return nil, err
		}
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
	if !o.simulated() {
		if err := s.recordOpening(damage); err != nil {
			return nil, err
		}
	}
	if suspect {
		err = o.FS.Remove(suspectName)
	}
	return s, err
}

// recordOpening logs the damage that a full check has overcome, and updates the spare of store.json.
func (s *Store) recordOpening(damage error) error {
	if damage != nil {
		if err := repairlog.Add(s.dir, causeOf(damage)+"; a full check has rebuilt what can be derived"); err != nil && !noRoom(err) {
			return err
		}
	}
	return spare.Keep(filepath.Join(s.dir, superName))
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
	if s.data.labelMended {
		if err := repairlog.Add(s.dir, "the label of "+sp.Device+" was damaged, and was written again"); err != nil {
			return err
		}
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
