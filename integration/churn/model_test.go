package churn

import (
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

func file(ino uint64, text string) filetree.Entry {
	return filetree.Entry{Mode: unix.S_IFREG | 0o644, Ino: ino, Data: filetree.Encode([]byte(text))}
}

func dir(ino uint64, quota string) filetree.Entry {
	return filetree.Entry{Mode: unix.S_IFDIR | 0o755, Ino: ino, Quota: quota}
}

var sample = filetree.Tree{
	".": dir(1, ""), "p": dir(2, "100"), "p/f": file(3, strings.Repeat("x", 40)),
	"d": dir(4, ""), "d/f": file(5, "linked"), "link": file(5, "linked"), "dd": file(6, ""),
}

func TestACallReachesItsSubtreeAndHardLinks(t *testing.T) {
	for at, want := range map[string]bool{"d": true, "d/f": true, "d/new": true, "link": true, "dd": false, "p/f": false, ".": false} {
		if got := reaches(sample, []string{"d"}, at); got != want {
			t.Errorf("%s: got %v", at, got)
		}
	}
}

func TestEDQUOTNeedsAQuotaThatIsHalfUsed(t *testing.T) {
	for _, c := range []struct {
		name   string
		growth int64
		want   bool
	}{{"p/new", 11, true}, {"p/f", 10, false}, {"d/f", 1000, false}} {
		if got := mayExceedQuota(sample, []string{c.name}, c.growth); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestOnlyEIOCountsAsDamage(t *testing.T) {
	lost := filetree.Entry{Mode: unix.S_IFREG | 0o644, Ino: 1, Errno: unix.EIO}
	want := filetree.Tree{"lost": file(1, "a"), "wrong": file(2, "b")}
	whole, damaged := withoutDamage(filetree.Tree{"lost": lost, "wrong": file(2, "\x00")}, want)
	diffs := filetree.Diff(whole, want)
	if !slices.Equal(damaged, []string{"lost"}) || len(diffs) != 1 || diffs[0].Path != "wrong" {
		t.Errorf("damaged %v, differences %v", damaged, diffs)
	}
}

func TestAnInstantDiffersOnlyWhereTheNextOperationWorks(t *testing.T) {
	state := func(a, b string) filetree.Tree { return filetree.Tree{"a": file(1, a), "b": file(2, b)} }
	from, to := state("old", "old"), state("new", "old")
	if !isBetween(state("nld", "old"), from, to) || isBetween(state("new", "new"), from, to) {
		t.Error("a write in progress must pass, and a change to another file must not")
	}
}

func TestAnInstantOfAMappingHasOneStepDown(t *testing.T) {
	for _, c := range []struct {
		stamps []int64
		want   bool
	}{
		{[]int64{5, 5, 5}, true}, {[]int64{10, 9, 9}, true},
		{[]int64{6, 7, 6}, false}, {[]int64{7, 6, 5}, false}, {[]int64{5, 4, 4}, false}, {[]int64{11, 11, 11}, false},
	} {
		if got := isInstant(c.stamps, 5, 9); got != c.want {
			t.Errorf("%v: got %v", c.stamps, got)
		}
	}
}

func TestARestoreNeedsItsParent(t *testing.T) {
	for name, want := range map[string]bool{".": true, "d": true, "d/gone": true, "gone/too": false, "dd": false} {
		if got := canRestore(sample, name); got != want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestOnlyTheVictimMayBeEvicted(t *testing.T) {
	const first = "session client.1 (client1:/mnt pid 7): evicted: late\n"
	const second = "session client.2 (client1:/mnt pid 8): evicted: late\n"
	const killed = "session client.3 (client1:/mnt pid 9): evicted: fenced\n"
	const command = "session client.4 (client2:snap pid 5): evicted: it did not reconnect in time\n"
	var e evictions
	e.excuse("client1", []int{7, 8, 9})
	if findings := e.unexcused(first); findings != nil {
		t.Errorf("the victim: %v", findings)
	}
	e.endExcuse([]int{7, 8})
	if findings := e.unexcused(first + second + killed + command); len(findings) != 1 || !findings[0].says("client.2") {
		t.Errorf("after the fault: %v", findings)
	}
}
