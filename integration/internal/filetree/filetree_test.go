package filetree

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

func mine(mode uint32, ino uint64) Entry {
	return Entry{Mode: mode, UID: uint32(os.Getuid()), GID: uint32(os.Getgid()), Ino: ino}
}

func dir(ino uint64) Entry { return mine(syscall.S_IFDIR|0o755, ino) }

func file(ino uint64, text string) Entry {
	e := mine(syscall.S_IFREG|0o644, ino)
	e.Data = Encode([]byte(text))
	return e
}

func sample() Tree {
	link := mine(syscall.S_IFLNK|0o777, 5)
	link.Target = "nowhere"
	return Tree{".": dir(1), "d": dir(2), "d/a": file(3, "same"), "b": file(3, "same"), "c": file(4, "same"), "dd": link}.recounted()
}

func TestDataSurvivesEncodingInPieces(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	for range 200 {
		var b []byte
		for range rng.IntN(6) {
			b = append(b, bytes.Repeat([]byte{byte(rng.IntN(3))}, rng.IntN(1100))...)
		}
		cut := rng.IntN(len(b) + 1)
		whole, pieces := Encode(b), Encode(b[:cut]).extended(b[cut:])
		if !bytes.Equal(whole.Bytes(), b) || !slices.Equal(whole, pieces) {
			t.Fatalf("%d bytes became %v, and cut at %d %v", len(b), whole, cut, pieces)
		}
	}
}

func TestDiffNamesEachAspect(t *testing.T) {
	for want, change := range map[Aspect]func(*Entry){
		Existence:   func(e *Entry) { e.Mode ^= syscall.S_IFREG | syscall.S_IFDIR },
		Access:      func(e *Entry) { e.GID++ },
		Links:       func(e *Entry) { e.Nlink++ },
		Contents:    func(e *Entry) { e.Data = nil },
		Readability: func(e *Entry) { e.Data, e.Errno = nil, syscall.EIO },
		Xattrs:      func(e *Entry) { e.Xattrs = map[string]string{"user.a": ""} },
		Quota:       func(e *Entry) { e.Quota = "1" },
	} {
		got := sample()
		e := got["c"]
		change(&e)
		got["c"] = e
		if diffs := Diff(got, sample()); len(diffs) != 1 || diffs[0].Path != "c" || diffs[0].In != want {
			t.Errorf("a change of %v gave %v", want, diffs)
		}
	}
}

func TestDiffSeesWhichNamesShareAnInode(t *testing.T) {
	pairs := func(a, b, c, d uint64) Tree {
		return Tree{"a": file(a, ""), "b": file(b, ""), "c": file(c, ""), "d": file(d, "")}.recounted()
	}
	if diffs := Diff(pairs(7, 7, 8, 8), pairs(1, 1, 2, 2)); diffs != nil {
		t.Errorf("other inode numbers gave %v", diffs)
	}
	if diffs := Diff(pairs(1, 2, 1, 2), pairs(1, 1, 2, 2)); len(diffs) != 4 {
		t.Errorf("other pairs gave %v", diffs)
	}
}

func TestSubAndWithoutSplitATree(t *testing.T) {
	inside, outside := sample().Sub("d"), sample().Without("d")
	if !slices.Equal(sorted(inside), []string{".", "a"}) || inside["a"].Nlink != 1 {
		t.Errorf("inside: %v", inside)
	}
	if !slices.Equal(sorted(outside), []string{".", "b", "c", "dd"}) || outside["b"].Nlink != 1 {
		t.Errorf("outside: %v", outside)
	}
}

func TestImposeReachesAnyTreeFromAnyOther(t *testing.T) {
	root := filepath.Join(t.TempDir(), "new")
	swapped := Tree{".": dir(1), "d": file(2, "x"), "b": dir(3), "b/e": file(2, "x"), "c": file(4, "same")}.recounted()
	for _, want := range []Tree{sample(), swapped, sample(), sample().Without("b"), sample(), {".": dir(1)}} {
		if err := Impose(root, want); err != nil {
			t.Fatal(err)
		}
		got, err := Read(root)
		if diffs := Diff(got, want); err != nil || diffs != nil {
			t.Fatalf("%v: %v", err, diffs)
		}
	}
}
