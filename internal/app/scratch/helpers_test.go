package scratch

import (
	"context"
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

func TestMain(m *testing.M) { clustertest.Main(m) }

type (
	files    = clustertest.Files
	outcomes map[string]Outcome // by the path below the scene's directory
)

// scene is a directory in the mount. Its subdirectory "tree" is purged.
type scene struct {
	*testing.T
	dir   string
	env   *connect.Env
	purge Purge

	outcomes outcomes
	failures []error
	onFile   func(File) error // may be nil
}

func newScene(t *testing.T, content files) *scene {
	s := &scene{T: t, dir: clustertest.Dir(t), env: clustertest.Admin(t)}
	s.purge.Apply, s.purge.Jobs = true, 4
	clustertest.Write(t, s.dir, content)
	return s
}

// cutOff makes all that has happened so far old. The remount gives up the mount's caps, so that no
// outcome depends on how quickly the mount releases them.
func (s *scene) cutOff() {
	clustertest.Remount(s)
	s.purge.Since = time.Now()
}

func (s *scene) clusterPath(name string) string {
	return clustertest.ClusterPath(s, s.dir) + "/" + name
}

func (s *scene) runOn(ctx context.Context, tree Tree) error {
	s.outcomes = outcomes{}
	s.purge.OnError = func(err error) { s.failures = append(s.failures, err) }
	s.purge.OnFile = func(f File) error {
		s.outcomes[strings.TrimPrefix(f.Path, s.clusterPath(""))] = f.Outcome
		if s.onFile == nil {
			return nil
		}
		return s.onFile(f)
	}
	return s.purge.Run(ctx, clustertest.Session(s, s.env), tree)
}

func (s *scene) run(ctx context.Context) error {
	return s.runOn(ctx, Tree{Path: s.clusterPath("tree")})
}

func (s *scene) mustRun() {
	s.Helper()
	treetest.Must(s, s.run(s.Context()))
	treetest.Must(s, s.failures...)
}

func (s *scene) expectOutcomes(want outcomes) {
	s.Helper()
	if !maps.Equal(s.outcomes, want) {
		s.Errorf("the outcomes are\n%q, want\n%q", s.outcomes, want)
	}
}

// withoutDeleted returns content less the files that were reported as deleted.
func (s *scene) withoutDeleted(content files) files {
	left := maps.Clone(content)
	maps.DeleteFunc(left, func(name, _ string) bool { return s.outcomes[name] == Deleted })
	return left
}

// numbered returns n empty files in dir.
func numbered(dir string, n int) files {
	content := files{}
	for i := range n {
		content[dir+"/"+strconv.Itoa(i)] = ""
	}
	return content
}
