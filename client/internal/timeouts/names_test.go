package timeouts

import (
	"maps"
	"slices"
	"testing"
	"time"
)

// abc is a directory in which threads 0 and 1 got replies about a and b, and thread 2 one about c
// before it asked for b.
func abc() *Names {
	names := &Names{}
	for i, name := range []string{"a", "b", "c", "b"} {
		names.Give(name, 7, 1+Timeout)
		names.Answer(uint32(min(i, 2)), name, uint64(i+1), 1+Timeout)
	}
	return names
}

func TestExpiryWaitsOnlyForTheThreadsOfItsName(t *testing.T) {
	d := abc()
	for name, want := range map[string][]uint32{"a": {0}, "b": {1, 2}, "c": nil} {
		names, threads := d.BeginExpiry(2, Only(name))
		slices.Sort(threads)
		if !slices.Equal(names, []string{name}) || !slices.Equal(threads, want) {
			t.Errorf("%s: names %q, threads %v, want %v", name, names, threads, want)
		}
		d.EndExpiry(names, threads, 3)
	}
	if len(d.threads) != 0 || len(d.leaving) != 0 {
		t.Errorf("left: %v %v", d.threads, d.leaving)
	}
}

func TestNameIsTrustedUntilOneTimeoutAfterItsThreadMovesOn(t *testing.T) {
	d, now := abc(), int64(time.Hour)
	pending := maps.Collect(d.Pending())
	expect := func(at int64, want ...string) {
		t.Helper()
		if got := slices.Sorted(d.Trusted(at)); !slices.Equal(got, want) {
			t.Errorf("trusted: %q, want %q", got, want)
		}
	}
	expect(now, "a", "b")
	d.Applied(0, pending[0], now+Timeout)
	d.Applied(2, pending[2], now+Timeout)
	expect(now+Timeout-1, "a", "b")
	expect(now+Timeout, "b")
	d.Applied(1, pending[1], now+Timeout)
	expect(now + Timeout)
	if d.Active(now+Timeout) || !d.Sweep(now+Timeout) {
		t.Error("what is over is not forgotten")
	}
}

// The expiry of the old name waits for the rename, and then misses the dentry (N4, N5).
func TestRenameCarriesATimeoutThatIsBeingExpired(t *testing.T) {
	d := abc()
	names, threads := d.BeginExpiry(2, Only("b"))
	Move(d, "b", d, "new", false, 3)
	if got := d.Threads(Only("new")); len(got) != len(threads) {
		t.Errorf("threads %v of the new name, want %v", got, threads)
	}
	d.EndExpiry(names, threads, 4)
	if got, _ := d.BeginExpiry(5, Only("new")); len(got) != 1 {
		t.Error("the new name counts as unknown to the kernel")
	}
}

func TestExpiryWaitsForAThreadThatLists(t *testing.T) {
	d := abc()
	d.Answer(9, Listing, 9, 0)
	if names, threads := d.BeginExpiry(int64(time.Hour), Only("c")); len(names) != 1 || !slices.Equal(threads, []uint32{9}) {
		t.Errorf("names %q, threads %v", names, threads)
	}
}

func TestCreationEndsTheTimeoutOfAnAbsentName(t *testing.T) {
	for _, lookedUpAgain := range []bool{false, true} {
		d := abc()
		d.Created("a")
		if !d.Tracks("a") {
			t.Error("the name is forgotten before the kernel has applied the reply")
		}
		if lookedUpAgain {
			d.Give("a", 8, 2+Timeout)
		}
		d.KernelLocked()
		if d.Tracks("a") != lookedUpAgain || !d.Tracks("b") {
			t.Errorf("looked up again %v: a is tracked %v, and b %v", lookedUpAgain, d.Tracks("a"), d.Tracks("b"))
		}
	}
}
