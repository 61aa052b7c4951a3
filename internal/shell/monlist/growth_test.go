package monlist

import (
	"path/filepath"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/wire"
)

func TestGrowthOnlyRisesAndBelongsToOneCluster(t *testing.T) {
	l := List{Conf: &conf.Config{Path: filepath.Join(t.TempDir(), "capstan.conf"), Cluster: wire.UUID{1}}}
	want := clustermap.Growth{Index: 40, MonEpoch: 3}
	l.RememberGrowth(want)
	l.RememberGrowth(clustermap.Growth{Index: 39, MonEpoch: 2})
	l.Conf.MonAddrs = []string{"edited:6789"}
	if got := l.Growth(); got != want {
		t.Errorf("it remembers %+v, want %+v", got, want)
	}
	l.Conf.Cluster = wire.UUID{2}
	if got := l.Growth(); got != (clustermap.Growth{}) {
		t.Errorf("another cluster inherits %+v", got)
	}
}
