package volume

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path"
	"strconv"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// The record of an adopted volume is the target of the symbolic link /volumes/NAME, which leads
// nowhere. A link appears whole or not at all, and older releases neither remove nor reuse it.
const (
	recordPrefix  = "capstan-volume:"
	recordVersion = "1"
)

// record says what an adopted volume stands for.
type record struct {
	path     string   // of a live directory, or a wire.SnapRef.Path
	dir      wire.Ino // for a snapshot, the directory of which it was taken
	readOnly bool
	source   string // how a snapshot was named
}

func snapshotRecord(ref wire.SnapRef, source string) record {
	return record{path: ref.Path(), dir: ref.Root, readOnly: true, source: source}
}

func (r record) snapshot() (wire.SnapRef, bool) { return wire.ParseSnapRef(r.path) }

func (r record) typedPath() string { return cmp.Or(r.source, r.path) }

func (r record) sameAs(other record) bool {
	return r.path == other.path && r.dir == other.dir && r.readOnly == other.readOnly
}

func (r record) encode() string {
	fields := url.Values{"path": {r.path}, "ino": {fmt.Sprint(uint64(r.dir))}, "ro": {fmt.Sprint(r.readOnly)}}
	if r.source != "" {
		fields.Set("source", r.source)
	}
	return recordPrefix + recordVersion + "?" + fields.Encode()
}

// decodeRecord returns ErrNotFound for the target of any other link.
func decodeRecord(target string) (record, error) {
	rest, isRecord := strings.CutPrefix(target, recordPrefix)
	if !isRecord {
		return record{}, ErrNotFound
	}
	version, query, _ := strings.Cut(rest, "?")
	if version != recordVersion {
		return record{}, fmt.Errorf("its record has version %.20q, and this release reads version %s", version, recordVersion)
	}
	fields, queryErr := url.ParseQuery(query)
	dir, dirErr := strconv.ParseUint(fields.Get("ino"), 10, 64)
	readOnly, readOnlyErr := strconv.ParseBool(fields.Get("ro"))
	r := record{path: fields.Get("path"), dir: wire.Ino(dir), readOnly: readOnly, source: fields.Get("source")}
	if errors.Join(queryErr, dirErr, readOnlyErr) != nil || len(r.path) < 2 {
		return record{}, fmt.Errorf("its record %.200q is damaged", target)
	}
	return r, nil
}

// Adoption is what an adopted volume depends on.
type Adoption struct {
	Path     string   // of the live directory when it was adopted; empty if a snapshot was named by its ID
	Dir      wire.Ino // that directory
	Snapshot bool     // the volume is one of its snapshots
}

// ParseAdoption takes the target of a link in /volumes. It reports whether that is a readable record.
func ParseAdoption(target string) (Adoption, bool) {
	r, err := decodeRecord(target)
	if _, ofSnapshot := r.snapshot(); !ofSnapshot {
		return Adoption{Path: r.path, Dir: r.dir}, err == nil
	}
	a := Adoption{Dir: r.dir, Snapshot: true}
	if snapDir := path.Dir(r.source); path.Base(snapDir) == wire.SnapDirName {
		a.Path = path.Dir(snapDir)
	}
	return a, true
}

func isLink(mode uint32) bool { return mode&syscall.S_IFMT == syscall.S_IFLNK }

// readLink returns ErrNotFound unless an entry of /volumes is a symbolic link.
func (t *tree) readLink(name string) (target string, _ error) {
	e, err := t.inTop(name)
	if err == nil && isLink(e.Attr.Mode) {
		target, err = t.Readlink(t.caller(), e.Ino)
	}
	if missing(err) || err == nil && target == "" {
		return "", ErrNotFound
	}
	return target, err
}

// makeLink adds a durable one to /volumes.
func (t *tree) makeLink(name, target string) error {
	top, err := t.makeTop()
	if err != nil {
		return err
	}
	e, err := t.Mknod(t.caller(), top, name, client.Make{Mode: syscall.S_IFLNK | 0o777, Target: target})
	if err != nil {
		return err
	}
	t.Forget(e.Ino, 1)
	return t.Sync(t.ctx)
}

// removeLink succeeds if it is gone.
func (t *tree) removeLink(name string) error {
	top, err := t.top()
	if err == nil {
		err = t.Unlink(t.caller(), top.Ino, name)
	}
	if err != nil && !missing(err) {
		return err
	}
	return t.Sync(t.ctx)
}

func (t *tree) readRecord(name string) (record, error) {
	target, err := t.readLink(name)
	if err != nil {
		return record{}, err
	}
	return decodeRecord(target)
}

// putRecord reports whether it has made the record. An equal one is no error.
func (t *tree) putRecord(name string, r record) (made bool, _ error) {
	target := r.encode()
	if len(target) > wire.MaxSymlink {
		return false, fmt.Errorf("%w path: its record would have %d bytes, and the limit is %d", ErrInvalid, len(target), wire.MaxSymlink)
	}
	err := t.makeLink(name, target)
	if !errors.Is(err, syscall.EEXIST) {
		return err == nil, err
	}
	old, err := t.readRecord(name)
	switch {
	case errors.Is(err, ErrNotFound):
		return false, fmt.Errorf("%s %w", Path(name), ErrExists)
	case err != nil || old.sameAs(r):
		return false, err
	case old.path != r.path:
		return false, fmt.Errorf("%w, and stands for %q", ErrExists, old.path)
	case old.dir != r.dir:
		return false, fmt.Errorf("%w for an earlier directory of that path: remove the volume first", ErrExists)
	}
	return false, fmt.Errorf("%w with another choice of --ro: remove the volume first", ErrExists)
}
