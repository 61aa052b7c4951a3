package churn

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

// mapFile maps all of a random file that the home's owner may write. It skips a full cluster, where a
// store has no way to fail.
func (t *turn) mapFile(minBytes int64) (name string, size int64, err error) {
	const readWrite = 0o600
	name, err = t.some(t.home.tree, func(e filetree.Entry) bool {
		return e.IsFile() && int(e.UID) == t.uid && e.Mode&readWrite == readWrite && e.Data.Size() >= minBytes
	})
	if err != nil || t.harm.Full {
		return "", 0, errSkipped
	}
	size = t.home.tree[name].Data.Size()
	_, err = t.succeed(differ.Step{Op: "open", FD: fd, Path: t.inHome(name), Flags: unix.O_RDWR},
		differ.Step{Op: "mmap", FD: fd, Len: size})
	return name, size, err
}

// unmapFile publishes the stores, and makes the same change to the model.
func (t *turn) unmapFile(name string, change func(data []byte)) error {
	if t.oneIn(2) {
		if _, err := t.succeed(differ.Step{Op: "msync"}); err != nil {
			return err
		}
	}
	if _, err := t.succeed(differ.Step{Op: "munmap"}, onFile("close")); err != nil {
		return err
	}
	data := t.home.tree[name].Data.Bytes()
	change(data)
	return errors.Join(os.WriteFile(path.Join(t.home.model, name), data, 0), t.home.reload())
}

func storeToMapping(t *turn) error {
	name, size, err := t.mapFile(1)
	if err != nil {
		return err
	}
	off := t.rng.Int64N(size)
	store := t.pwrite(off, 1+t.rng.Int64N(size-off))
	store.Op = "store"
	if _, err := t.succeed(store); err != nil {
		return err
	}
	return t.unmapFile(name, func(data []byte) { copy(data[off:], store.Content.Bytes(store.Fill, off, store.Len)) })
}

// busyMapping has root take a snapshot, on any mount, while the owner keeps storing to a mapping.
func busyMapping(t *turn) error {
	name, size, err := t.mapFile(objectBytes / 2)
	if err != nil {
		return err
	}
	first, err := t.succeed(differ.Step{Op: "spin", Len: size}, differ.Step{Op: "rounds"})
	if err != nil {
		return err
	}
	root := t.as(0, t.soundMount())
	dir := path.Join(t.home.dir(), ".snap", t.unique("busy"))
	s := busySnapshot{snapshot: snapshot{dir: dir, tree: t.home.tree}, mapped: name, first: first.Count}
	taken, err := root.mkdirSnapshot(dir)
	if err != nil {
		return err
	}
	last, err := t.succeed(differ.Step{Op: "stop-spin"})
	if err != nil {
		return err
	}
	s.last = last.Count
	if err := t.unmapFile(name, func(data []byte) { differ.Stamp(data, last.Count) }); err != nil {
		return err
	}
	if taken {
		if err := root.checkBusySnapshot(s); err != nil {
			return err
		}
	}
	return t.checkHome(t.soundMount(t.mount), finding{rule: sameTree})
}

// busySnapshot is a snapshot that was taken beside a busy mapping.
type busySnapshot struct {
	snapshot    // its tree is the home before the first store
	mapped      string
	first, last int64 // the rounds that were complete before and after the mkdir
}

// checkBusySnapshot wants the home as it was, with the stamps of one instant in the mapped file.
func (t *turn) checkBusySnapshot(s busySnapshot) error {
	dir, before, mapped := s.dir, s.tree, s.mapped
	got, err := t.read(t.abs(dir))
	if err != nil {
		return err
	}
	data := before[mapped].Data.Bytes()
	stamps := differ.Stamps(got[mapped].Data.Bytes())
	for i, round := range stamps[:min(len(stamps), len(differ.Stamps(data)))] {
		differ.Stamp(data[i*pageBytes:min((i+1)*pageBytes, len(data))], round)
	}
	want := maps.Clone(before)
	for _, name := range before.Names(mapped) {
		e := want[name]
		e.Data = filetree.Encode(data)
		want[name] = e
	}
	findings := differences(got, want, finding{rule: faithfulCopy, facts: inSnapshot, where: dir})
	if len(findings) == 0 && !isInstant(stamps, s.first, s.last) {
		text := fmt.Sprintf("the pages show the rounds %v, of %d to %d", slices.Compact(stamps), s.first, s.last)
		findings = append(findings, finding{rule: oneInstant, where: path.Join(dir, mapped), text: text})
	}
	if err := t.report(findings...); err != nil {
		return err
	}
	return t.rmdirSnapshot(dir)
}
