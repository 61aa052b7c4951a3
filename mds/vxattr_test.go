package mds

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/dirquota"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/internal/testkit/scene"
	"github.com/capstan-fs/capstan/wire"
)

// docs/reference/vxattrs.md has the table as it is (`make docs`), the pages that it leads to say more of each, and no other page names
// one that is not there.
func TestVxattrDocsAreFresh(t *testing.T) {
	const page = "../docs/reference/vxattrs.md"
	var table bytes.Buffer
	if err := WriteVxattrs(&table); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if scene.Rewriting() {
		first := regexp.MustCompile(`(?m)(^\|.*\n)+`).Find(text)
		text = bytes.Replace(text, first, table.Bytes(), 1)
		if err := os.WriteFile(page, text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Contains(text, table.Bytes()) {
		t.Error("docs/reference/vxattrs.md lacks the table as it is: run `make docs`")
	}
	for _, v := range vxattrs {
		if more, err := os.ReadFile("../docs/internals/" + v.page + ".md"); err != nil || !bytes.Contains(more, []byte(v.name)) && !bytes.Contains(more, []byte("vxattrs.md")) {
			t.Errorf("docs/internals/%s.md says nothing of %s (%v)", v.page, v.name, err)
		}
	}
	pages, err := filepath.Glob("../docs/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range pages {
		text, err := os.ReadFile(p)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range regexp.MustCompile(`ceph\.dir\.[a-z._]*[a-z]`).FindAllString(string(text), -1) {
			layout := strings.HasPrefix(name, wire.DirLayoutXattr) && New(Config{}).ops.Vxattr(name).Get != nil
			answeredByMount := name+"." == userxattr.HasUser
			if !layout && !answeredByMount && !slices.ContainsFunc(vxattrs[:], func(v struct{ name, says, page string }) bool { return v.name == name }) {
				t.Errorf("%s names %s, which there is not", p, name)
			}
		}
	}
}

// Each can be read of a directory and of nothing else, and set if the table says so.
func TestVxattrsAreAsTheTableSays(t *testing.T) {
	w := newWorld(t, 1)
	c := w.client()
	d, f := c.mkdir(wire.RootIno, "d"), c.create(wire.RootIno, "f")
	for _, v := range vxattrs {
		c.must(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: wire.QuotaBytesXattr, Xval: []byte("2")})
		c.must(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: dirquota.SoftBytesXattr, Xval: []byte("1")})
		c.fails(&wire.Request{Op: wire.OpGetvxattr, Ino: f, Xname: v.name}, eNODATA)
		if got := c.must(&wire.Request{Op: wire.OpGetvxattr, Ino: d, Xname: v.name}).Value; len(got) == 0 {
			t.Errorf("%s has no value", v.name)
		}
		set := &wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: v.name, Xval: []byte("0")}
		if New(Config{}).ops.Vxattr(v.name).Set == nil {
			c.fails(set, eOPNOTSUPP)
		} else if v.name == "ceph.dir.audit" { // this client lacks wire.ClientChanges
			c.fails(set, ePERM)
		} else {
			c.must(set)
		}
	}
	c.fails(&wire.Request{Op: wire.OpGetvxattr, Ino: d, Xname: "ceph.dir.none"}, eNODATA)
}
