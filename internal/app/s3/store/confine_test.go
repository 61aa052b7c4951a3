package store

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
)

// The tests of GW5.

func TestNoKeyOrLinkLeavesTheBucket(t *testing.T) {
	f := newFixture(t)
	f.write("../outside/secret", "secret", 0o666)
	f.must(os.Chmod(f.path("../outside"), 0o777))
	f.write("dir/file", "inside", 0o644)
	for name, target := range map[string]string{"up": "../outside", "dir/up": "../../outside/secret", "around": "../bucket/dir/file",
		"absolute": f.path("../outside/secret"), "rooted": "/dir/file", "loop": "loop", "dir/back": "../dir/file", "alias": "dir"} {
		f.must(os.Symlink(target, f.path(name)))
	}
	root := perm.Assumed(0, 0)
	for _, key := range []string{"../outside/secret", "dir/../../outside/secret", "/dir/file", "dir//file", "./dir/file", "dir/file\x00", "..",
		"up/secret", "dir/up", "around", "absolute", "rooted", "loop", "up/", "dir/file/"} {
		f.fails("get "+key, f.getError(root, key), ErrNoKey)
		if rows := f.list(Query{Prefix: key + "/", Max: 10}); rows != nil {
			t.Errorf("%s lists %q", key, rows)
		}
	}
	for _, key := range []string{"../outside/new", "a/../../new", "/new", "a//b", "a/./b", "a\x00", "\xff", TempPrefix + "x", "a/" + dataName} {
		f.fails("put "+key, f.put(root, key, "x"), ErrBadKey)
	}
	f.fails("a long name", f.put(root, strings.Repeat("n", 256), "x"), ErrKeyTooLong)
	f.fails("a long key", f.put(root, strings.Repeat("n/", 512)+"n", "x"), ErrKeyTooLong)
	f.fails("put through a link", f.put(root, "up/new", "x"), ErrParentIsFile)
	f.must(f.delete(root, "up/secret"))
	f.holds("dir/back", "inside")
	f.holds("alias/file", "inside")
	if got, want := f.list(Query{Max: 10}), []string{"dir/back", "dir/file"}; !slices.Equal(got, want) {
		t.Errorf("listed %q, want %q", got, want)
	}
	f.must(f.put(root, "dir/up", "replaces the link"))

	outside := f.bucketAt(f.path("../outside"))
	outside.shows("secret")
	outside.holds("secret", "secret")
	f.must(os.Rename(f.dir, f.dir+".old"))
	f.must(os.Symlink("outside", f.dir))
	f.fails("a bucket that became a link", f.getError(root, "secret"), ErrNoBucket)
}

func TestPermissionsDecide(t *testing.T) {
	f := newFixture(t)
	f.write("private", "p", 0o600)
	f.write("group", "g", 0o640)
	f.write("closed/file", "c", 0o666)
	f.write("readonly/file", "r", 0o644)
	f.must(os.Chmod(f.path("closed"), 0o700))
	f.mkdir("sticky", 0o777|fs.ModeSticky)
	f.must(f.put(bob, "sticky/bobs", "b"))
	member := perm.Creds{UID: alice.UID, GID: alice.GID, Groups: []uint32{owner.GID}}
	tag := func(key string) error {
		return f.as(alice, func(b *Bucket) error { return b.SetTags(key, map[string]string{"a": "b"}) })
	}
	f.must(f.getError(member, "group"))
	for what, err := range map[string]error{
		"read private": f.getError(alice, "private"), "read group": f.getError(alice, "group"),
		"read in closed": f.getError(alice, "closed/file"), "probe closed": f.getError(alice, "closed/absent"),
		"create": f.put(alice, "readonly/new", ""), "mkdir": f.put(alice, "readonly/d/", ""), "replace": f.put(alice, "readonly/file", ""),
		"delete": f.delete(alice, "readonly/file"), "tag": tag("readonly/file"),
		"delete in closed": f.delete(alice, "closed/file"),
	} {
		f.fails(what, err, syscall.EACCES)
	}
	f.fails("replace in sticky", f.put(alice, "sticky/bobs", ""), syscall.EPERM)
	f.fails("delete in sticky", f.delete(alice, "sticky/bobs"), syscall.EPERM)
	f.shows("closed", "closed/file", "group", "private", "readonly", "readonly/file", "sticky", "sticky/bobs")

	_, err := f.page(alice, Query{Max: 100})
	if e, ok := errors.AsType[*UnlistableError](err); !ok || e.Prefix != "closed/" {
		t.Errorf("a listing that meets a closed directory: %v", err)
	}
	f.must(f.put(owner, "private", "new"))
	f.fails("read what has replaced a private file", f.getError(alice, "private"), syscall.EACCES)
	page, err := f.page(alice, Query{Prefix: "p", Max: 100})
	if err != nil || len(page.Objects) != 1 || page.Objects[0].ETag == md5Of("new") {
		t.Errorf("the listing of an unreadable file: %+v, %v", page, err)
	}
	f.must(os.Chmod(f.path(".."), 0o700))
	f.fails("below a closed parent", f.getError(alice, "readonly/file"), syscall.EACCES)
}

func TestASnapshotIsReadOnly(t *testing.T) {
	f := newFixture(t)
	f.must(f.put(owner, "dir/k", "old"))
	f.must(f.put(owner, "large", large))
	f.must(os.Mkdir(f.path(".snap/monday"), 0o755))
	f.must(os.Symlink(".snap", f.path("history")))
	f.must(f.put(owner, "dir/k", "new"))
	f.holds(".snap/monday/dir/k", "old")

	snapshot := f.bucketAt(f.path(".snap/monday"))
	if o := snapshot.holds("large", large); o.ETag != md5Of(large) {
		t.Errorf("the ETag in the snapshot is %s", o.ETag)
	}
	if got, want := snapshot.list(Query{Max: 1}), []string{"dir/k", "large"}; !slices.Equal(got, want) {
		t.Errorf("listed %q, want %q", got, want)
	}
	root := perm.Assumed(0, 0)
	for what, err := range map[string]error{
		"put": snapshot.put(root, "dir/k", ""), "delete": snapshot.delete(root, "dir/k"),
		"take": f.put(root, ".snap/tuesday/", ""), "take through a link": f.put(root, "history/tuesday/", ""),
		"drop": f.delete(root, ".snap/monday/"), "drop through a link": f.delete(root, "history/monday/"),
		"hide": f.put(root, "new/.snap", ""),
	} {
		f.fails(what, err, syscall.EROFS)
	}
	snapshot.holds("dir/k", "old")
	f.must(os.Remove(f.path(".snap/monday")))
}

func TestABucketOfTheRootHidesTheRecordsFromRootToo(t *testing.T) {
	f := newFixture(t)
	record := ".s3/buckets/" + f.bucket
	f.must(os.Symlink("../../.s3", f.path("records")))
	throughLink := strings.TrimPrefix(clustertest.ClusterPath(t, f.path("records/buckets/"+f.bucket)), "/")
	f.bucket = "whole"
	_, err := f.store.Registry.AddBucket(f.bucket, "/")
	f.must(err)
	root := perm.Assumed(0, 0)
	for _, key := range []string{record, throughLink} {
		f.fails("get "+key, f.getError(root, key), syscall.EACCES)
		f.fails("delete "+key, f.delete(root, key), syscall.EACCES)
	}
	f.fails("put", f.put(root, ".csi/seal", "x"), syscall.EACCES)
	top := strings.TrimSuffix(f.path("records"), clustertest.ClusterPath(t, f.path("records")))
	f.must(errors.Join(os.MkdirAll(top+"/volumes", 0o755), os.Symlink("record", top+"/volumes/adopted"), os.Mkdir(top+"/.snap/s", 0o755)))
	defer func() { f.must(errors.Join(os.Remove(top+"/.snap/s"), os.Remove(top+"/volumes/adopted"))) }()
	f.fails("get from a snapshot", f.getError(root, ".snap/s/"+record), syscall.EACCES)
	f.fails("delete a volume", f.delete(root, "volumes/adopted"), syscall.EACCES)
	for _, delimiter := range []string{"", "/"} {
		page, err := f.page(root, Query{Prefix: ".", Delimiter: delimiter, Max: 10})
		if err != nil || len(page.Objects)+len(page.Prefixes) > 0 {
			t.Errorf("with the delimiter %q, the listing is %+v: %v", delimiter, page, err)
		}
	}
}
