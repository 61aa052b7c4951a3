package store

import (
	"encoding/binary"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/perm"
)

// The tests of GW7.

// aclOf takes entries of tag, rights and id.
func aclOf(entries ...[3]uint32) []byte {
	acl := []byte{2, 0, 0, 0}
	for _, e := range entries {
		acl = binary.LittleEndian.AppendUint64(acl, uint64(e[0]|e[1]<<16)|uint64(e[2])<<32)
	}
	return acl
}

func TestNobodyGainsARight(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	id := func() uint32 { return 1 + rng.Uint32N(3) }
	rights := func() uint32 { return []uint32{0, 4, 7}[rng.IntN(3)] }
	user := func() perm.Creds { return perm.Creds{UID: id(), GID: id(), Groups: []uint32{id()}} }
	file := func() perm.File {
		f := perm.File{UID: id(), GID: id()}
		if rng.IntN(2) == 0 {
			f.ACL = aclOf([3]uint32{1}, [3]uint32{2, rights(), id()}, [3]uint32{4, rights()}, [3]uint32{8, rights(), id()}, [3]uint32{0x10}, [3]uint32{0x20})
		}
		return withMode(f, rng.Uint32N(0o1000))
	}
	for range 50_000 {
		old, fresh, other, right := file(), file(), user(), perm.Access(1<<rng.IntN(3))
		if other.UID == fresh.UID {
			continue
		}
		if f := inherited(fresh, old, user()); other.May(right, f) && !other.May(right, old) {
			t.Fatalf("%+v gains %d when %+v replaces %+v", other, right, f, old)
		}
		if f := narrowed(fresh, audienceOf(old)); other.May(right, f) && (!other.May(right, old) || !other.May(right, fresh)) {
			t.Fatalf("%+v gains %d when %+v is copied to %+v, which became %+v", other, right, old, fresh, f)
		}
	}
}

func (f fixture) hasMode(name string, want fs.FileMode) {
	f.Helper()
	info, err := os.Lstat(f.path(name))
	f.must(err)
	if info.Mode() != want {
		f.Errorf("%s has mode %v, want %v", name, info.Mode(), want)
	}
}

func TestAReplacementKeepsTheMode(t *testing.T) {
	f := newFixture(t)
	for _, mode := range []fs.FileMode{0o400, 0o664, 0o750 | fs.ModeSetuid} {
		key := mode.String()
		f.write(key, "old", mode)
		f.must(f.put(owner, key, "new"))
		f.hasMode(key, mode.Perm())
		id := f.begin(owner, key)
		f.must(f.putPart(owner, key, id, 1, "part"))
		f.must(f.complete(key, id, nil, testPart{1, "part"}))
		f.hasMode(key, mode.Perm())
	}
}

func TestAReplacedLinkIsAsClosedAsItsTarget(t *testing.T) {
	f := newFixture(t)
	f.write("private", "", 0o600)
	f.write("open/file", "", 0o644)
	f.write("closed/file", "", 0o644)
	f.mkdir("open", 0o755)
	f.mkdir("closed", 0o700)
	for target, mode := range map[string]fs.FileMode{"private": 0o600, "open/file": 0o644, "closed/file": 0o600, "../outside": 0o600} {
		f.must(os.Symlink(target, f.path("link")))
		f.must(f.put(owner, "link", "new"))
		f.hasMode("link", mode)
		f.must(os.Remove(f.path("link")))
	}
}

func TestTheDraftOfAPrivateFileCannotBeOpened(t *testing.T) {
	f := newFixture(t)
	f.write("k", "old", 0o600)
	f.must(f.putBody(owner, "k", bodyOf("secret"), func(*Object) error {
		drafts, err := filepath.Glob(f.path(TempPrefix + "*"))
		if len(drafts) > 0 {
			t.Errorf("before it is protected, the mount shows %q", drafts)
		}
		return err
	}))
}

// copyAfter copies an object with its metadata, and runs meanwhile once it has opened that.
func (f fixture) copyAfter(from, to string, meanwhile func()) error {
	return f.as(owner, func(b *Bucket) error {
		r, err := b.Get(from)
		f.must(err)
		defer r.Close()
		meanwhile()
		_, err = b.Put(to, Body{Reader: io.NewSectionReader(r, 0, r.Size), Size: r.Size, Source: r}, r.Meta, nil, nil)
		return err
	})
}

func TestACopyIsAsClosedAsItsSource(t *testing.T) {
	f := newFixture(t)
	for _, mode := range []fs.FileMode{0o600, 0o640, 0o644} {
		f.write("source", strings.Repeat("x", 10), mode)
		f.must(f.copyAfter("source", mode.String(), func() {}))
		f.hasMode(mode.String(), mode)
	}
	f.fails("a stranger reads the copy", f.getError(bob, fs.FileMode(0o640).String()), syscall.EACCES)
}

func TestAReplacementKeepsTheACL(t *testing.T) {
	f := newFixture(t)
	f.write("k", "old", 0o644)
	denying := aclOf([][3]uint32{{1, 6}, {2, 0, bob.UID}, {4, 4}, {0x10, 4}, {0x20, 4}}...)
	f.must(syscall.Setxattr(f.path("k"), perm.ACLXattr, denying, 0))
	f.must(f.put(owner, "k", "new"))
	f.must(f.getError(alice, "k"))
	f.fails("a denied user reads", f.getError(bob, "k"), syscall.EACCES)
}
