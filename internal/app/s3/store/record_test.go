package store

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestMetadataEndsWithItsContents(t *testing.T) {
	f := newFixture(t)
	meta := Meta{Headers: map[string]string{"Content-Encoding": "gzip"}, User: map[string]string{"md5": "old"}}
	tags := map[string]string{"team": "blue"}
	f.write("amended", "old", 0o644)
	f.must(f.as(owner, func(b *Bucket) error {
		_, err := b.SetMeta("amended", meta, tags, nil)
		f.must(err)
		_, err = b.Put("uploaded", bodyOf("old"), meta, tags, nil)
		return err
	}))
	for _, key := range []string{"uploaded", "amended"} {
		before := f.holds(key, "old")
		stored := make([]byte, 4096)
		n, err := unix.Getxattr(f.path(key), objectXattr, stored)
		f.must(err)
		f.write("mirrored", "old", 0o644)
		f.must(unix.Setxattr(f.path("mirrored"), objectXattr, stored[:n], 0))
		f.must(os.Chtimes(f.path("mirrored"), before.Modified, before.Modified))
		if mirrored := f.holds("mirrored", "old"); before.User["md5"] != "old" || mirrored.User["md5"] != "old" {
			t.Errorf("%s has %v, and its mirror %v", key, before.Meta, mirrored.Meta)
		}

		f.fails("a copy during a write", f.copyAfter(key, "copy", func() { f.write(key, "new", 0o644) }), ErrSourceChanged)
		f.must(os.Chtimes(f.path(key), before.Modified, before.Modified))
		if o := f.holds(key, "new"); o.User != nil || o.Headers != nil || o.Tags["team"] != "blue" {
			t.Errorf("after a write, %s has %v and the tags %v", key, o.Meta, o.Tags)
		}
	}
}

func TestRecordsOfVersion040AreRead(t *testing.T) {
	f := newFixture(t)
	for name, stored := range map[string]string{"made": `{"made":"0123456789abcdef"}`, "marked": `{"marker":true,"made":"0123456789abcdef"}`} {
		f.must(f.put(owner, name+"/k", ""))
		f.must(unix.Setxattr(f.path(name), objectXattr, []byte(stored), 0))
		f.must(f.delete(owner, name+"/k"))
	}
	f.shows("marked")
	f.write("k", "data", 0o644)
	f.must(unix.Setxattr(f.path("k"), objectXattr, []byte(`{"user":{"run":"7"}}`), 0))
	if o := f.holds("k", "data"); o.User["run"] != "7" {
		t.Errorf("metadata without a stamp reads as %v", o.Meta)
	}
}

// A user can write the record through a mount, and the gateway visits each part that it names.
func TestARecordNamesNoMorePartsThanAnUploadHas(t *testing.T) {
	most := []Run{{Size: 1, Count: MaxParts - 1}, {Size: 0, Count: 1}}
	if !coversExactly(most, MaxParts-1) || coversExactly(append(most, Run{Count: 1}), MaxParts-1) {
		t.Errorf("the limit is not %d parts", MaxParts)
	}
}
