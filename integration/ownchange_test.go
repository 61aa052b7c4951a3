package integration

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/wire"
)

// An ownChange changes a directory with the links "current" and "next", and "file". look shows the change.
type ownChange struct {
	name   string
	change func(dir string) error
	look   func(dir string) string
}

func targetOf(name string) func(string) string {
	return func(dir string) string {
		target, err := os.Readlink(dir + "/" + name)
		return fmt.Sprint(target, err == nil)
	}
}

func entriesByStat(dir string) string {
	st, err := os.Stat(dir)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(st.Size())
}

func modeOfFile(dir string) string {
	st, err := os.Stat(dir + "/file")
	if err != nil {
		return err.Error()
	}
	return st.Mode().String()
}

// isLinked returns a look that asks by a descriptor, which it opens at its first use on each host.
func isLinked(t *testing.T) func(string) string {
	open := map[string]*os.File{}
	return func(dir string) string {
		if open[dir] == nil {
			f, err := os.Open(dir + "/file")
			if err != nil {
				return "false"
			}
			t.Cleanup(func() { must(t, f.Close()) })
			open[dir] = f
		}
		var st unix.Stat_t
		return fmt.Sprint(unix.Fstat(int(open[dir].Fd()), &st) == nil && st.Nlink > 0)
	}
}

var replaceLink = ownChange{"replace", func(d string) error { return os.Rename(d+"/next", d+"/current") }, targetOf("current")}

var ownChanges = []ownChange{
	{"unlink", func(d string) error { return os.Remove(d + "/current") }, targetOf("current")},
	replaceLink,
	{"create", func(d string) error { return os.Symlink("new", d+"/absent") }, targetOf("absent")},
	{"size", func(d string) error { return os.Symlink("new", d+"/absent") }, entriesByStat},
	{"chmod", func(d string) error { return os.Chmod(d+"/file", 0o600) }, modeOfFile},
}

// The replies to the author of a change are late. Once another host has seen the change, a second program
// on the author's host must see it too. With names in the kernel that takes a hold at the rank, and without
// them a client that distrusts its cache.
func TestHostSeesItsOwnChangeNoLaterThanOthers(t *testing.T) {
	c := harness.Up(t, oneOSD)
	host, other := c.NewHost(t), c.Mount()
	unlinkOpen := ownChange{"open", func(d string) error { return os.Remove(d + "/file") }, isLinked(t)}
	all := append(slices.Clone(ownChanges), unlinkOpen)
	for i, options := range []string{"allow_other", "no_name_cache"} {
		top, maker, author := fmt.Sprint("/", i, "/"), c.Mount(), host.Mount("-o", options)
		for _, x := range all {
			sh(t, maker, `mkdir -p .$1; cd .$1; ln -s old current; ln -s new next; touch file`, top+x.name)
		}
		c.Unmount(maker) // the author is then the only client with caps, and loses none for its change

		before := map[string]string{}
		for _, x := range all {
			for _, name := range []string{"next", "absent", "current"} {
				targetOf(name)(author + top + x.name)
			}
			before[x.name] = x.look(author + top + x.name)
		}
		host.DelayAnswers(300 * time.Millisecond)
		var changes errgroup.Group
		for _, x := range all {
			here, there := author+top+x.name, other+top+x.name
			changes.Go(func() error { return x.change(here) })
			changes.Go(func() error { return x.seenInOrder(t, there, here, before[x.name]) })
		}
		if err := changes.Wait(); err != nil {
			t.Fatalf("with %s: %v", options, err)
		}
		host.DelayAnswers(0)
	}
}

// seenInOrder waits until the other host shows the change, and then expects it on the author's host.
func (x ownChange) seenInOrder(t *testing.T, other, author, before string) error {
	time.Sleep(50 * time.Millisecond) // an earlier look would take caps that the change must revoke
	for end := time.Now().Add(testkit.TimeLeft(t)); x.look(other) == before; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			return fmt.Errorf("%s: the other host does not see the change", x.name)
		}
	}
	if x.look(author) == before {
		return fmt.Errorf("%s: the other host has seen the change, and its own host has not", x.name)
	}
	return nil
}

// The reply to a rename is so late that its hold runs out. The kernel has renewed the target's timeout
// just before the request, and rounds it up to its ticks. The timeout must still end first.
func TestNameTimesOutBeforeItsHoldRunsOut(t *testing.T) {
	const directories = 32
	c := harness.Up(t, oneOSD)
	host, maker, other := c.NewHost(t), c.Mount(), c.Mount()
	author := host.Mount()
	sh(t, maker, `for i in $(seq 0 $1); do mkdir $i; ln -s old $i/current; ln -s new $i/next; done`, fmt.Sprint(directories))
	c.Unmount(maker)
	for i := range directories {
		dir := fmt.Sprint(author, "/", i)
		replaceLink.look(dir)
		targetOf("next")(dir)
	}
	before := replaceLink.look(author + "/0")

	host.DelayAnswers(wire.MaxChangeHold + 500*time.Millisecond)
	var changes errgroup.Group
	for i := range directories {
		here, there := fmt.Sprint(author, "/", i), fmt.Sprint(other, "/", i)
		changes.Go(func() error { return replaceLink.change(here) })
		changes.Go(func() error { return replaceLink.seenInOrder(t, there, here, before) })
		time.Sleep(5 * time.Millisecond) // each rename begins at another point of a tick
	}
	must(t, changes.Wait())
	host.DelayAnswers(0)
}
