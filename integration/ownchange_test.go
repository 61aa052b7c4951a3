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

var ownChanges = []ownChange{
	{"unlink", func(d string) error { return os.Remove(d + "/current") }, targetOf("current")},
	{"replace", func(d string) error { return os.Rename(d+"/next", d+"/current") }, targetOf("current")},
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
			changes.Go(func() error {
				time.Sleep(50 * time.Millisecond) // an earlier look would take caps that the change must revoke
				for end := time.Now().Add(testkit.TimeLeft(t)); x.look(there) == before[x.name]; time.Sleep(time.Millisecond) {
					if time.Now().After(end) {
						return fmt.Errorf("%s: the other host does not see the change", x.name)
					}
				}
				if x.look(here) == before[x.name] {
					t.Errorf("%s with %s: the other host has seen the change, and its own host has not", x.name, options)
				}
				return nil
			})
		}
		must(t, changes.Wait())
		host.DelayAnswers(0)
	}
}
