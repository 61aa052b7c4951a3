package logged

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/capstan-fs/capstan/integration/internal/logged/model"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

// syncStyle is how a program makes its changes durable.
type syncStyle string

const (
	filesFirst     syncStyle = "fsync"
	directoryFirst syncStyle = "fsync-directory"
	capstanSync    syncStyle = "capstan-sync"
	syncFS         syncStyle = "sync-f"
)

var syncStyles = []syncStyle{filesFirst, directoryFirst, capstanSync, syncFS}

// scribbler changes the files of its folder at random, and goes on after errors. It uses each name for
// only one file, so a lost rename never makes it mistake one file for another. The exception is the
// name "state", which it only replaces and reads.
type scribbler struct {
	*program
	rng   *rand.Rand
	style syncStyle

	names     int
	files     []*scribble
	originals []original // synced, and yet to be copied
	copied    []original // to be deleted once a sync has vouched for the copies
}

func (t *trial) startScribbler(style syncStyle, who site.Identity) *scribbler {
	return &scribbler{program: t.start(t.newFolder(string(style)), who), rng: t.newRand(), style: style}
}

// scribble is a file that the program still uses.
type scribble struct {
	path   string
	size   int
	handle *handle // nil while it is closed
}

// original is a synced file that a program moves elsewhere.
type original struct {
	path string
	data []byte
}

func (o original) copyPath() string { return o.path + ".copy" }

// putOriginals writes files and syncs them.
func (p *program) putOriginals(rng *rand.Rand, count int) (originals []original) {
	for n := range count {
		o := original{path: p.in(fmt.Sprint("original", n)), data: someBytes(rng, someSize(rng))}
		p.put(o.path, "", o.data)
		originals = append(originals, o)
	}
	p.capstanSync()
	return originals
}

func (s *scribbler) newName() string {
	s.names++
	return s.in(fmt.Sprint("f", s.names))
}

// work makes so many changes. With syncs, it also syncs now and then.
func (s *scribbler) work(steps int, syncs bool) {
	for range steps {
		switch n := s.rng.IntN(12); {
		case n < 3 || len(s.files) == 0:
			s.createFile()
		case n < 5:
			s.replaceState(syncs)
		case n < 6:
			s.copyOriginal()
		case n < 7 && syncs:
			s.sync()
		default:
			use := pick(s.rng, s.writeTo, s.writeTo, s.writeTo, s.renameFile, s.truncateFile, s.deleteFile, s.readBack)
			use(pick(s.rng, s.files...))
		}
	}
}

func (s *scribbler) createFile() {
	f := &scribble{path: s.newName()}
	if f.handle = s.create(f.path, ""); f.handle != nil {
		s.files = append(s.files, f)
		s.writeTo(f)
	}
}

// writeTo appends or overwrites, and sometimes leaves the file open.
func (s *scribbler) writeTo(f *scribble) {
	if f.handle == nil {
		f.handle = s.reopen(f.path)
	}
	if f.handle == nil {
		return
	}
	offset := pick(s.rng, f.size, f.size, s.rng.IntN(f.size+1))
	data := someBytes(s.rng, someSize(s.rng))
	if s.write(f.handle, offset, data) {
		f.size = max(f.size, offset+len(data))
	}
	if s.rng.IntN(3) > 0 {
		s.closeFile(f)
	}
}

func (s *scribbler) closeFile(f *scribble) {
	if f.handle != nil {
		s.close(f.handle)
		f.handle = nil
	}
}

func (s *scribbler) forget(f *scribble) {
	s.closeFile(f)
	s.files = slices.DeleteFunc(s.files, func(other *scribble) bool { return other == f })
}

func (s *scribbler) renameFile(f *scribble) {
	to := s.newName()
	if s.rename(f.path, to) {
		f.path = to
	} else {
		s.forget(f)
	}
}

func (s *scribbler) truncateFile(f *scribble) {
	if s.truncate(f.path) {
		f.size = 0
	}
}

func (s *scribbler) deleteFile(f *scribble) {
	s.forget(f)
	s.unlink(f.path)
}

func (s *scribbler) readBack(f *scribble) { s.read(pick(s.rng, f.path, f.path, s.in("state"))) }

// replaceState renames a new file over the old one. With syncs, it does that by the book.
func (s *scribbler) replaceState(syncs bool) {
	next := s.newName()
	if !s.put(next, "", someBytes(s.rng, someSize(s.rng))) || syncs && !s.fsyncName(model.Fsync, next) {
		return
	}
	if s.rename(next, s.in("state")) && syncs {
		s.fsyncName(model.FsyncDir, s.path)
	}
}

func (s *scribbler) copyOriginal() {
	if len(s.originals) == 0 {
		return
	}
	o := s.originals[0]
	s.originals = s.originals[1:]
	if s.put(o.copyPath(), o.path, o.data) {
		s.copied = append(s.copied, o)
	}
}

// sync syncs all changes in the program's style. If that succeeds, it deletes what it has copied.
func (s *scribbler) sync() {
	var synced bool
	switch s.style {
	case filesFirst:
		synced = s.fsyncFiles()
		synced = s.fsyncName(model.FsyncDir, s.path) && synced
	case directoryFirst:
		synced = s.fsyncName(model.FsyncDir, s.path)
		synced = s.fsyncFiles() && synced
	case capstanSync:
		synced = s.capstanSync()
	case syncFS:
		synced = s.syncFS()
	}
	if synced {
		for _, o := range s.copied {
			s.unlink(o.path)
		}
	}
	s.copied = nil
}

func (s *scribbler) fsyncFiles() bool {
	synced := true
	for _, f := range s.files {
		if f.handle != nil {
			synced = s.fsync(f.handle) && synced
		} else {
			synced = s.fsyncName(model.Fsync, f.path) && synced
		}
	}
	for _, o := range s.copied {
		synced = s.fsyncName(model.Fsync, o.copyPath()) && synced
	}
	return synced
}

// readAll opens, reads and closes each file, which must not use up the report of a loss.
func (s *scribbler) readAll() {
	for _, f := range s.files {
		s.read(f.path)
	}
}

// finish syncs twice, since a program may try again after an error, and closes all files.
func (s *scribbler) finish() {
	s.sync()
	s.sync()
	for _, f := range s.files {
		s.closeFile(f)
	}
}
