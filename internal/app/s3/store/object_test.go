package store

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/perm"
)

var large = strings.Repeat("0123456789abcde", 100_000)

func TestObjectsAndFilesAreTheSame(t *testing.T) {
	f := newFixture(t)
	other := f.otherGateway()
	for key, data := range map[string]string{"empty": "", "a/b/small": "text", "a/chunk": large[:chunkBytes], "a/large": large} {
		f.must(f.put(alice, key, data))
		onMount, err := os.ReadFile(f.path(key))
		f.must(err)
		if o := other.holds(key, data); o.ETag != md5Of(data) || o.UID != alice.UID || string(onMount) != data {
			t.Errorf("%s: %+v, and %d bytes on the mount", key, o, len(onMount))
		}
	}
	f.shows("a", "a/b", "a/b/small", "a/chunk", "a/large", "empty")

	open, err := os.Create(f.path("log"))
	f.must(err)
	_, err = open.WriteString("neither closed nor synced")
	f.must(err)
	f.holds("log", "neither closed nor synced")
	f.must(open.Close())
}

// GW4.
func TestAChangeThroughAMountChangesTheETag(t *testing.T) {
	f := newFixture(t)
	other := f.otherGateway()
	for _, data := range []string{"small", large} {
		f.must(f.put(owner, "k", data))
		before := f.holds("k", data)
		f.must(os.Chmod(f.path("k"), 0o640))
		f.must(os.Rename(f.path("k"), f.path("moved")))
		f.must(os.Rename(f.path("moved"), f.path("k")))
		if o := other.holds("k", data); o.ETag != md5Of(data) {
			t.Errorf("chmod and rename have changed the ETag to %s", o.ETag)
		}
		seen := map[string]bool{before.ETag: true}
		for _, first := range []string{"X", "Y", "Z"} {
			file, err := os.OpenFile(f.path("k"), os.O_WRONLY, 0)
			f.must(err)
			_, err = file.WriteString(first)
			f.must(errors.Join(err, file.Close()))
			if first != "Z" {
				f.must(os.Chtimes(f.path("k"), before.Modified, before.Modified))
			}
			etag := f.holds("k", first+data[1:]).ETag
			if seen[etag] || !strings.HasSuffix(etag, "-1") || other.holds("k", first+data[1:]).ETag != etag {
				t.Errorf("after the write of %s the ETag is %s; earlier ones: %v", first, etag, seen)
			}
			seen[etag] = true
		}
	}
}

// GW2.
func TestAFailedUploadChangesNothing(t *testing.T) {
	f := newFixture(t)
	f.must(f.put(alice, "k", "old"))
	refusal := errors.New("bad checksum")
	for _, data := range []string{"small", large[:chunkBytes], large} {
		for _, key := range []string{"k", "new/dir/k"} {
			size := int64(len(data))
			withLastBytes := iotest.DataErrReader(io.MultiReader(strings.NewReader(data), iotest.ErrReader(refusal)))
			f.fails("refused at the end", f.putBody(alice, key, Body{Reader: withLastBytes, Size: size}, nil), refusal)
			f.fails("short", f.putBody(alice, key, Body{Reader: strings.NewReader(data), Size: size + 1}, nil), ErrBodyLength)
			f.fails("long", f.putBody(alice, key, Body{Reader: strings.NewReader(data), Size: size - 1}, nil), ErrBodyLength)
			f.fails("condition", f.putBody(alice, key, bodyOf(data), ifETag("other")), errCondition)
		}
	}
	f.holds("k", "old")
	f.shows("k")
}

func TestQuotasLimitUploads(t *testing.T) {
	f := newFixture(t)
	f.mkdir("limited", 0o777)
	f.must(unix.Setxattr(f.path("limited"), "ceph.quota.max_bytes", []byte("2000000"), 0))
	f.fails("put", f.put(alice, "limited/sub/k", large+large), syscall.EDQUOT)
	id := f.begin(alice, "limited/sub/k")
	f.fails("part", f.putPart(alice, "limited/sub/k", id, 1, partData(1, MinPartBytes)), syscall.EDQUOT)
	f.must(f.inUpload(alice, "limited/sub/k", id, (*Upload).Abort))
	f.shows("limited")
	f.must(f.put(alice, "outside", large+large))
}

func TestDirectoriesComeAndGoWithTheirKeys(t *testing.T) {
	f := newFixture(t)
	f.mkdir("posix", 0o777)
	for _, key := range []string{"posix/a/b/k", "marked/", "marked/k", "private/k", "limited/k"} {
		f.must(f.put(owner, key, ""))
	}
	f.must(os.Chmod(f.path("private"), 0o700))
	f.must(unix.Setxattr(f.path("limited"), "ceph.quota.max_bytes", []byte("2000000"), 0))
	f.fails("a prefix", f.getError(owner, "posix/a/"), ErrNoKey)
	f.fails("over a directory", f.put(owner, "posix", ""), ErrIsDir)
	f.fails("below a file", f.put(owner, "marked/k/x", ""), ErrParentIsFile)
	f.fails("a directory with data", f.put(owner, "d/", "x"), ErrDirWithData)
	for _, key := range []string{"posix/a/b/k", "marked/k", "private/k", "limited/k", "absent", "absent/", "posix"} {
		f.must(f.delete(owner, key))
	}
	f.shows("limited", "marked", "private")
	f.holds("marked/", "")
	f.holds("private/", "")

	f.must(f.put(owner, "marked/k", ""))
	f.must(f.delete(owner, "marked/"))
	f.fails("an unmarked directory", f.getError(owner, "marked/"), ErrNoKey)
	f.must(f.delete(owner, "marked/k"))
	f.must(f.delete(owner, "private/"))
	f.shows("limited")
}

func TestARecordFromAMountIsChecked(t *testing.T) {
	f := newFixture(t)
	f.write("k", "data", 0o644)
	want := f.holds("k", "data").ETag
	for _, forged := range []string{"not JSON", `{"headers":{"Content-Type":"a\r\nSet-Cookie: b"}}`, `{"user":{"a: b":"c"}}`,
		`{"content":{"etag":"` + emptyETag + `"}}`} {
		f.must(unix.Setxattr(f.path("k"), objectXattr, []byte(forged), 0))
		if o := f.holds("k", "data"); o.ETag != want || o.Headers != nil || o.User != nil {
			t.Errorf("%s gives %+v", forged, o)
		}
	}
}

func TestUploadsInheritFromTheirDirectory(t *testing.T) {
	f := newFixture(t)
	f.mkdir("shared", 0o777|fs.ModeSetgid)
	acl := aclOf([][3]uint32{{1, 7, 0}, {2, 5, bob.UID}, {4, 0, 0}, {0x10, 5, 0}, {0x20, 0, 0}}...)
	f.must(unix.Setxattr(f.path("shared"), "system.posix_acl_default", acl, 0))
	f.must(unix.Setxattr(f.path("shared"), "ceph.dir.layout", []byte("stripe_unit=1048576 object_size=1048576"), 0))
	f.must(f.put(alice, "shared/a/small", "data"))
	f.must(f.put(alice, "shared/b/large", large))
	id := f.begin(alice, "shared/c/parts")
	f.must(f.putPart(alice, "shared/c/parts", id, 1, "data"))
	f.must(f.as(alice, func(b *Bucket) error {
		_, err := b.Complete(Completion{Key: "shared/c/parts", ID: id, Parts: []PartRef{{1, md5Of("data")}}})
		return err
	}))
	for _, key := range []string{"shared/a/small", "shared/b/large", "shared/c/parts"} {
		f.must(f.getError(bob, key))
		f.fails("a stranger reads "+key, f.getError(perm.Creds{UID: 70003, GID: 70003}, key), syscall.EACCES)
		f.must(f.as(alice, func(b *Bucket) error {
			n, err := b.resolve(key)
			f.must(err)
			file, err := b.c.Permissions(n.Ino)
			f.must(err)
			size, err := b.c.Client.Getxattr(b.c.K, n.Ino, "ceph.file.layout.object_size")
			if file.GID != owner.GID || string(size) != "1048576" {
				t.Errorf("%s has group %d and objects of %s bytes", key, file.GID, size)
			}
			return err
		}))
	}
}
