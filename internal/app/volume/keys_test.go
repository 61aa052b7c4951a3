package volume_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func (s site) createWithKeys(name string, hosts ...string) {
	s.Helper()
	_, err := s.Create(s.Context(), spec(name))
	treetest.Must(s, err)
	for _, host := range hosts {
		_, err := s.Config(s.Context(), name, host)
		treetest.Must(s, err)
	}
}

// keys returns the names of those for the site's volumes, with V for the site's name.
func (s site) keys() []string {
	s.Helper()
	keys, err := auth.Admin(clustertest.Admin(s).MonCommand).List(s.Context())
	treetest.Must(s, err)
	var got []string
	for _, key := range keys {
		if strings.Contains(key.Path, s.name) {
			got = append(got, strings.Replace(key.Name, s.name, "V", 1))
		}
	}
	slices.Sort(got)
	return got
}

func (s site) expectKeys(want ...string) {
	s.Helper()
	if got := s.keys(); !slices.Equal(got, want) {
		s.Errorf("the keys are %q, want %q", got, want)
	}
}

// A key that stayed would reach the next volume of that name.
func TestRemoveRevokesTheKeysOfThatVolumeOnly(t *testing.T) {
	s := newSite(t)
	s.createWithKeys(s.name, "a")
	s.createWithKeys(s.name+"2", "a")
	clustertest.ClientKey(t, wire.Identity{Path: volume.Path(s.name) + "/sub"})
	treetest.Must(t, s.Remove(t.Context(), s.name))
	_, err := s.Config(t.Context(), s.name, "b")
	expectError(t, err, volume.ErrNotFound)

	s.expectKeys("volume.V2", "volume.V2@a")
}

func TestCreateRevokesAllKeysOfAFormerVolume(t *testing.T) {
	s := newSite(t)
	clustertest.ClientKey(t, wire.Identity{Path: volume.Path(s.name)})
	s.createWithKeys(s.name)
	if keys := s.keys(); len(keys) != 2 {
		t.Errorf("the keys are %q, want also the one that was made in advance", keys)
	}
	clustertest.Remount(t)
	treetest.Must(t, os.Remove(s.path(s.name)))
	s.createWithKeys(s.name)
	s.expectKeys("volume.V")
}

func TestFenceRevokesTheKeysOfTheRightHosts(t *testing.T) {
	s := newSite(t)
	s.createWithKeys(s.name, "a", "ab", "b", "not a name/"+strings.Repeat("h", 200))
	s.createWithKeys(s.name+"2", "a")
	treetest.Must(t, s.FenceOthers(t.Context(), s.name, "ab"))
	s.expectKeys("volume.V", "volume.V2", "volume.V2@a", "volume.V@ab")

	s.createWithKeys(s.name, "a")
	treetest.Must(t, s.Fence(t.Context(), s.name, "a"))
	s.expectKeys("volume.V", "volume.V2", "volume.V2@a", "volume.V@ab")
}

func TestTenantsKeyIsConfinedAndCannotRemoveTheVolume(t *testing.T) {
	s := newSite(t)
	s.createWithKeys(s.name)
	config, err := s.Config(t.Context(), s.name, "")
	treetest.Must(t, err)
	tenant := clustertest.Env(t, config)
	if root := clustertest.Session(t, tenant).RootPath; root != volume.Path(s.name) {
		t.Errorf("the key reaches %s", root)
	}

	errtest.Contains(t, volume.NewManager(tenant).Remove(t.Context(), s.name), "cannot manage volumes")
	_, err = s.Get(t.Context(), s.name)
	treetest.Must(t, err)
}
