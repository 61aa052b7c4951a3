package filetree

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Aspect is a set of respects in which two entries differ.
type Aspect uint

// The aspects. Existence includes the type, and comes alone.
const (
	Existence Aspect = 1 << iota
	Access           // mode and owner
	Links            // the count, and which names share the inode
	Contents         // data, or a symlink's target
	Readability
	Xattrs
	Quota
)

func (a Aspect) String() string {
	var text []string
	for i, name := range []string{"existence", "access", "links", "contents", "readability", "xattrs", "quota"} {
		if a&(1<<i) != 0 {
			text = append(text, name)
		}
	}
	return strings.Join(text, " and ")
}

// Difference is a path at which two trees differ. A missing entry is zero.
type Difference struct {
	Path      string
	In        Aspect
	Got, Want Entry
}

func (d Difference) String() string {
	text := fmt.Sprintf("%s differs in %v\n\tgot  %v\n\twant %v", d.Path, d.In, d.Got, d.Want)
	if d.In&Contents == 0 || !d.Got.IsFile() {
		return text
	}
	got, want := d.Got.Data.Bytes(), d.Want.Data.Bytes()
	same := 0
	for same < min(len(got), len(want)) && got[same] == want[same] {
		same++
	}
	return fmt.Sprintf("%s\n\tfrom byte %d: got %.100s\n\t\twant %.100s", text, same, Encode(got[same:]), Encode(want[same:]))
}

// Diff compares two trees. Parents precede their children in the result.
func Diff(got, want Tree) (diffs []Difference) {
	both := Tree{}
	maps.Copy(both, got)
	maps.Copy(both, want)
	gotNames, wantNames := got.namesByInode(), want.namesByInode()
	for _, name := range sorted(both) {
		g, w := got[name], want[name]
		in := g.differsFrom(w)
		if in != Existence && !slices.Equal(gotNames[g.Ino], wantNames[w.Ino]) {
			in |= Links
		}
		if in != 0 {
			diffs = append(diffs, Difference{Path: name, In: in, Got: g, Want: w})
		}
	}
	return diffs
}

func (t Tree) namesByInode() map[uint64][]string {
	names := map[uint64][]string{}
	for _, name := range sorted(t) {
		names[t[name].Ino] = append(names[t[name].Ino], name)
	}
	return names
}

func (e Entry) differsFrom(o Entry) (in Aspect) {
	const permissions = 0o7777
	if e.Mode&^permissions != o.Mode&^permissions {
		return Existence
	}
	add := func(a Aspect, differs bool) {
		if differs {
			in |= a
		}
	}
	readable := e.Errno == 0 && o.Errno == 0
	add(Access, e.Mode != o.Mode || e.UID != o.UID || e.GID != o.GID)
	add(Links, e.Nlink != o.Nlink)
	add(Contents, e.Target != o.Target || readable && !slices.Equal(e.Data, o.Data))
	add(Readability, e.Errno != o.Errno)
	add(Xattrs, !maps.Equal(e.Xattrs, o.Xattrs))
	add(Quota, e.Quota != o.Quota)
	return in
}
