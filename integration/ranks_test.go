package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// holders is what the monitors say: who holds each rank that is active, and who stands by.
func holders(c *harness.Cluster) (held map[int]string, standbys []string) {
	out, err := c.Run("status", "--json")
	var s struct {
		Ranks []struct {
			Rank        int
			Name, State string
		}
		Standbys []string
	}
	held = map[int]string{}
	if err == nil && json.Unmarshal([]byte(out), &s) == nil {
		for _, r := range s.Ranks {
			if r.State == "active" {
				held[r.Rank] = r.Name
			}
		}
	}
	return held, s.Standbys
}

// awaitHolders waits until ranks 0 to n-1 are active and no others, with so many standbys.
func awaitHolders(t *testing.T, c *harness.Cluster, n, standbys int) (held map[int]string) {
	t.Helper()
	testkit.Await(t, fmt.Sprintf("%d ranks and %d standbys", n, standbys), func() error {
		var sb []string
		held, sb = holders(c)
		ok := len(held) == n && len(sb) == standbys
		for r := range n {
			ok = ok && held[r] != ""
		}
		if ok {
			return nil
		}
		return fmt.Errorf("ranks %v, standbys %v", held, sb)
	})
	return held
}

// Ranks come and go by a number, each fails over by itself, and the tree of rank 0 is served all
// along.
func TestRanksComeAndGo(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	c := harness.Up(t, harness.Args("--ranks", "2", "--standbys", "1"))
	m := c.Mount()
	held := awaitHolders(t, c, 2, 1)
	n := 0
	put := func() {
		t.Helper()
		n++
		if err := durable(m, fmt.Sprintf("f%d", n), []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	put()
	c.Kill(held[1])
	put() // rank 0 does not care
	now := awaitHolders(t, c, 2, 0)
	if now[1] == held[1] || now[0] != held[0] {
		t.Fatalf("ranks were %v, are %v", held, now)
	}
	c.Kill(now[0])
	c.Start() // one of the two has rank 0, the other stands by
	now = awaitHolders(t, c, 2, 1)
	put()
	if out := c.Must("fs", "status"); !strings.Contains(out, "rank 1") || !strings.Contains(out, "wanted   2 ranks") {
		t.Errorf("fs status says\n%s", out)
	}
	var rows []json.RawMessage
	if out := c.Must("sessions", "--json", "--dir", c.Dir, "--rank", "0"); json.Unmarshal([]byte(out), &rows) != nil || len(rows) == 0 {
		t.Errorf("rank 0 has no sessions: %s", out)
	}
	if out := c.Must("fs", "subtrees", "--dir", c.Dir); !strings.Contains(out, "rank 0   /") || !strings.Contains(out, "rank 1   nothing") {
		t.Errorf("fs subtrees says\n%s", out)
	}
	c.Must("fs", "set", "ranks", "3")
	awaitHolders(t, c, 3, 0)
	put()
	// Fewer ranks, while they have directories, one below the other's, with work going on in them.
	d := filepath.Join(m, "d")
	n++
	must(t, os.MkdirAll(filepath.Join(d, "sub", "third"), 0o755))
	must(t, setPin(d, "1"))
	must(t, setPin(filepath.Join(d, "sub", "third"), "2"))
	// … and a file with two names, which is open: it belongs to no directory.
	one, two := filepath.Join("d", "sub", "one"), filepath.Join("d", "sub", "third", "sub", "two")
	must(t, os.Mkdir(filepath.Dir(filepath.Join(m, two)), 0o755))
	both, err := os.Create(filepath.Join(m, one))
	must(t, err)
	defer both.Close()
	must(t, os.Link(filepath.Join(m, one), filepath.Join(m, two)))
	stop := make(chan struct{})
	made := make(chan int)
	for _, dir := range []string{d, filepath.Join(d, "sub", "third")} {
		go func() {
			i := 0
			for ; ; i++ {
				select {
				case <-stop:
					made <- i
					return
				default:
				}
				p := filepath.Join(dir, fmt.Sprint("w", i))
				if err := os.WriteFile(p, fmt.Append(nil, i), 0o644); err != nil {
					t.Errorf("%s: %v", p, err)
				}
			}
		}()
	}
	c.Must("fs", "set", "ranks", "1")
	awaitHolders(t, c, 1, 2) // who held them stands by
	close(stop)
	want := <-made + <-made
	put()
	have := 0
	other := c.Mount() // which knows only what the rank knows
	for _, dir := range []string{filepath.Join(other, "d"), filepath.Join(other, "d", "sub", "third")} {
		list, err := os.ReadDir(dir)
		must(t, err)
		for _, e := range list {
			if e.IsDir() {
				continue
			}
			have++
			if text, err := os.ReadFile(filepath.Join(dir, e.Name())); err != nil || "w"+string(text) != e.Name() {
				t.Errorf("%s/%s has %q, %v", dir, e.Name(), text, err)
			}
		}
	}
	if have != want || want == 0 {
		t.Errorf("%d files, %d were made", have, want)
	}
	_, err = both.WriteString("still open")
	must(t, err)
	must(t, both.Sync())
	for _, name := range []string{one, two} {
		if text, err := os.ReadFile(filepath.Join(other, name)); err != nil || string(text) != "still open" {
			t.Errorf("%s has %q, %v", name, text, err)
		}
	}
	testkit.Await(t, "health after fewer ranks", func() error {
		if out, err := c.Run("health"); err != nil && !strings.Contains(out, "SLOW_OPS") {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
	c.Must("fs", "set", "ranks", "2") // what rank 1 wrote in its first life is read
	awaitHolders(t, c, 2, 1)
	put()
	must(t, setPin(filepath.Join(m, "d"), "1")) // … and names of before lead to where the file is now
	must(t, os.Remove(filepath.Join(other, one)))
	if text, err := os.ReadFile(filepath.Join(c.Mount(), two)); err != nil || string(text) != "still open" {
		t.Errorf("%s has %q, %v", two, text, err)
	}
	refuses(t, c, []string{"daemons for 2 ranks, not 1"}, "dev", "up", "--dir", c.Dir, "--ranks", "1")
	got, err := os.ReadDir(m)
	var names []string
	for _, e := range got {
		names = append(names, e.Name())
	}
	if err != nil || len(names) != n {
		t.Errorf("%v, %v", names, err)
	}
}
