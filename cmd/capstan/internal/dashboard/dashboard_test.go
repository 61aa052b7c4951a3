package dashboard

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/top"
	"github.com/capstan-fs/capstan/internal/app/cluster/why"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mds"
)

const testToken = "0123456789abcdef"

func TestOnlyTheTokenOpensTheData(t *testing.T) {
	asked := 0
	h := newHandler(testToken, func() state { asked++; return state{} }, func(context.Context, string) inodeAnswer { asked++; return inodeAnswer{} })
	for _, c := range []struct {
		method, url, auth string
		status            int
	}{
		{"GET", "/", "", 200},
		{"GET", "/app.js", "", 200},
		{"GET", "/server.go", "", 404},
		{"GET", "/api/state", "", 401},
		{"GET", "/api/state?token=" + testToken, "", 401},
		{"GET", "/api/state", "Bearer " + testToken[1:], 401},
		{"GET", "/api/inode?path=/", "Bearer " + testToken + "0", 401},
		{"GET", "/api/tables", "Bearer ", 401},
		{"POST", "/api/state", "Bearer " + testToken, 405},
		{"GET", "/api/inode?path=relative", "Bearer " + testToken, 400},
		{"GET", "/api/inode?path=/" + strings.Repeat("x", maxPathBytes), "Bearer " + testToken, 400},
		{"GET", "/api/inode?path=0x1", "Bearer " + testToken, 200},
		{"GET", "/api/state", "Bearer " + testToken, 200},
	} {
		r, w := httptest.NewRequest(c.method, c.url, nil), httptest.NewRecorder()
		r.Header.Set("Authorization", c.auth)
		h.ServeHTTP(w, r)
		if w.Code != c.status || w.Header().Get("Content-Security-Policy") != policy || w.Header().Get("Referrer-Policy") != "no-referrer" {
			t.Errorf("%s %.40s with %q: %s, %v", c.method, c.url, c.auth, http.StatusText(w.Code), w.Header())
		}
	}
	if asked != 2 {
		t.Errorf("%d requests have reached the data", asked)
	}
}

func TestTokenFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	made, err := loadToken(file)
	if again, err2 := loadToken(file); err != nil || err2 != nil || made != again {
		t.Fatalf("%q (%v), then %q (%v)", made, err, again, err2)
	}
	for want, spoil := range map[string]func(string) error{
		"open to all users": func(f string) error { return os.Chmod(f, 0o604) },
		"must hold 16":      func(f string) error { return os.Truncate(f, 0) },
	} {
		file := filepath.Join(t.TempDir(), "token")
		if _, err := loadToken(file); err != nil {
			t.Fatal(err)
		}
		if err := spoil(file); err != nil {
			t.Fatal(err)
		}
		if _, err := loadToken(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestPagesShareOnePollThatEndsAfterThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPoller(nil, nil)
		var polls atomic.Int64
		go p.loop(t.Context(), pollPause, 0, func(context.Context) { polls.Add(1) })
		during := func(d time.Duration, pages int) int64 {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(700 * time.Millisecond) {
				for range pages {
					p.state()
				}
			}
			synctest.Wait()
			return polls.Swap(0)
		}
		before, open := during(time.Hour, 0), during(58*time.Second, 50)
		p.update(func(s *state, now int64) { s.Waits.set(now, &waits{}, nil) })
		during(pageLimit, 0)
		if after := during(time.Hour, 0); before != 0 || open != 12 || after != 0 {
			t.Errorf("%d polls before, %d in a minute with 50 pages, %d after", before, open, after)
		}
		if p.state().Waits.At != 0 {
			t.Error("a new page gets an answer that is an hour old")
		}
	})
}

func TestPagesCannotFloodARankWithInodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		c := newInodeCache(func(_ context.Context, name string) (json.RawMessage, error) {
			asked++
			return json.RawMessage(name), nil
		})
		pages := func(name func(int) string) (answered int64) {
			var wg sync.WaitGroup
			var n atomic.Int64
			for i := range 100 {
				wg.Go(func() {
					if string(c.get(t.Context(), name(i)).Value) == name(i) {
						n.Add(1)
					}
				})
			}
			wg.Wait()
			return n.Load()
		}
		if answered := pages(func(int) string { return "/same" }); answered != 100 || asked != 1 {
			t.Errorf("one path: %d questions for %d answers", asked, answered)
		}
		if answered := pages(func(i int) string { return fmt.Sprint("/", i) }); answered < 10 || asked > 20 || len(c.answers) > 5 {
			t.Errorf("many paths: %d questions for %d answers, %d kept", asked, answered, len(c.answers))
		}
	})
}

func TestHistoriesAreBounded(t *testing.T) {
	var traffic []trafficPoint
	var capacity []capacityPoint
	const n = 3000
	for at := range int64(n) {
		traffic, capacity = addTraffic(traffic, trafficPoint{At: at}), addCapacity(capacity, capacityPoint{At: at})
	}
	if len(traffic) != maxTrafficPoints || traffic[0].At != n-maxTrafficPoints {
		t.Errorf("%d points of traffic from %d", len(traffic), traffic[0].At)
	}
	if len(capacity) != maxCapacityPoints || capacity[0].At != 0 || capacity[len(capacity)-1].At != n-1 {
		t.Errorf("%d points of capacity from %d", len(capacity), capacity[0].At)
	}
	for i := range capacity[1:] {
		if gap := capacity[i+1].At - capacity[i].At; gap > 3*n/maxCapacityPoints {
			t.Fatalf("a gap of %d at %d", gap, capacity[i].At)
		}
	}
}

func TestTheMapKeepsASilentRankAndBoundsItsTiles(t *testing.T) {
	many := inspect.RankSubtrees{Rank: 1, Daemon: "mds.b", Subtrees: []mds.Subtree{{Path: "/d", From: "0", Load: 1}, {Path: "/d", From: "8", Load: 1}}}
	for i := range 100 {
		many.Subtrees = append(many.Subtrees, mds.Subtree{Path: fmt.Sprint("/d/", i), Load: float64(i) / 100})
	}
	first := inspect.RankSubtrees{Daemon: "mds.a", Subtrees: []mds.Subtree{{Path: "/"}}}
	noMonitors := adminc.Maps{Err: os.ErrDeadlineExceeded}
	var m subtreeMap
	m.update([]inspect.RankSubtrees{first, many}, noMonitors)
	m.update([]inspect.RankSubtrees{many}, noMonitors)
	ranks := m.tiles(&top.Sample{Entries: []top.Entry{{Source: top.Source{Rank: 1, Path: "/d/99/a/b/c"}}}})
	if len(ranks) != 2 || !ranks[0].Silent || ranks[0].Tiles[0].Path != "/" || m.owners()[0].Rank != 1 {
		t.Fatalf("%+v", ranks)
	}
	r := ranks[1]
	if last := r.Tiles[len(r.Tiles)-1]; r.Omitted != 101-maxTiles || r.Tiles[0].Fragments != 2 || r.Tiles[0].Hot != nil || last.Hot[0].Path != "/d/99/a/b" {
		t.Errorf("%+v", r)
	}
}

func TestOnlyTheLongestWaitsAreShown(t *testing.T) {
	all := &why.Chains{}
	for ms := range int64(minWaitMs + maxChains) {
		all.Chains = append(all.Chains, &why.Link{On: []*why.Link{{SinceMs: ms}}})
	}
	if w := longestWaits(all); len(w.Chains) != maxChains || w.More || w.Chains[0].On[0].SinceMs != minWaitMs+maxChains-1 {
		t.Errorf("%+v", w)
	}
}
