package mds

import (
	"fmt"

	"github.com/capstan-fs/capstan/internal/base/usage"
	"github.com/capstan-fs/capstan/mds/internal/accounting"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// UsageWatch counts a rank's work by client, user and directory, for `capstan top`. It changes
// nothing that the rank does. Like Step, its methods must not run concurrently with the rank's.
type UsageWatch struct {
	rank  *Rank
	watch *accounting.Watch
}

// WatchUsage begins to count. It replaces an earlier watch.
func (r *Rank) WatchUsage() *UsageWatch {
	w := accounting.New(r.requests, r.replicas.Ancestors.Path)
	r.requests.Observer = w
	return &UsageWatch{r, w}
}

// Reporters lists the sessions to which the shell sends a wire.UsageAsk, at the start and at each Cut.
func (w *UsageWatch) Reporters() (keys []SessionKey) {
	for _, id := range w.watch.Reporters() {
		keys = append(keys, SessionKey(id))
	}
	return keys
}

// Cut ends the window and begins the next.
func (w *UsageWatch) Cut() { w.watch.Cut() }

// Take returns the window that Cut has ended, with the reports that have arrived since.
func (w *UsageWatch) Take() usage.Window { return w.watch.Take() }

// Stop ends the watch.
func (w *UsageWatch) Stop() { w.rank.requests.Observer = nil }

func (r *Rank) onUsageReport(s *sessions.Session, m *wire.UsageReport) {
	if w, ok := r.requests.Observer.(*accounting.Watch); ok {
		w.Report(s, m)
	}
}

// DirPath is a directory's path as the rows of a usage.Window have it.
type DirPath struct {
	Path string `json:"path"`
}

// PathOfDir finds it for a cached directory, named as for DumpCaps.
func (r *Rank) PathOfDir(name string) (DirPath, error) {
	in, err := r.explain.Find(name)
	if err != nil {
		return DirPath{}, err
	}
	path := usage.Text(r.replicas.Ancestors.Path(in))
	if !in.IsDir() {
		return DirPath{}, fmt.Errorf("%s is not a directory", path)
	}
	return DirPath{path}, nil
}

// MaxPaths is how many inodes one call of Paths looks up.
const MaxPaths = 256

// Paths returns the paths of those inodes, named as for DumpCaps, that are cached.
func (r *Rank) Paths(names []string) map[string]string {
	paths := map[string]string{}
	for _, name := range names[:min(len(names), MaxPaths)] {
		if in, err := r.explain.Find(name); err == nil {
			paths[name] = usage.Text(r.replicas.Ancestors.Path(in))
		}
	}
	return paths
}
