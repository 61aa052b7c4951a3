package node

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	"github.com/capstan-fs/capstan/mon"
)

func TestOnlyTheStoresOfASecondClusterStayDown(t *testing.T) {
	booted, refused := &disk{Disk: mon.Disk{OSD: 0}}, &disk{Disk: mon.Disk{OSD: 1}}
	s := &server{state: &state{dir: t.TempDir(), Name: "node1", Disks: []*disk{booted, refused}}}
	dir := func(d *disk) string { return s.state.dataDir(d, d.OSD) }
	store := func(d *disk) string { return filepath.Join(dir(d), "store") }
	maps := func(d *disk) string { return filepath.Join(dir(d), mapfile.Name) }
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	check(os.MkdirAll(store(booted), 0o700), os.MkdirAll(store(refused), 0o700), os.MkdirAll(s.monStore(), 0o700))
	check(raftstore.StaleMark{Served: true, OSDs: []int32{0}}.Save(s.monStore()))
	check(os.WriteFile(maps(booted), nil, 0o600), os.WriteFile(maps(refused), nil, 0o600))

	check(s.settleFork(t.Context()), s.checkFork(), datadir.CheckNotForked(dir(refused)))
	if datadir.CheckNotForked(dir(booted)) == nil {
		t.Fatal("the OSD of the second cluster may start")
	}
	if exists(maps(booted)) || !exists(maps(refused)) {
		t.Fatal("a restore must find the maps of the OSD that has refused, and no others")
	}

	// Its store is replaced, and the server restarts while the monitor still has its mark.
	check(os.RemoveAll(store(booted)), os.Mkdir(store(booted), 0o700))
	check(s.settleFork(t.Context()), datadir.CheckNotForked(dir(booted)))
}

func TestOSDsWaitUntilAnOutdatedMonitorIsExposed(t *testing.T) {
	const alone, several = `{"sole":true,"index":5}`, `{"sole":false,"index":5}`
	for name, c := range map[string]struct {
		voters        string
		seen          uint64
		mark          *raftstore.StaleMark
		settled, wait bool
	}{
		"the cluster's only voter": {voters: alone, seen: 5},
		"one of several voters":    {voters: several, seen: 9},
		"not exposed yet":          {voters: alone, seen: 9, wait: true},
		"exposed before it served": {voters: alone, seen: 9, mark: &raftstore.StaleMark{}},
		"its OSDs are not marked":  {voters: alone, seen: 9, mark: &raftstore.StaleMark{Served: true}, wait: true},
		"its OSDs are marked":      {voters: alone, seen: 9, mark: &raftstore.StaleMark{Served: true}, settled: true},
	} {
		s := &server{state: &state{dir: t.TempDir(), Name: "node1", Monitor: true}}
		s.forkSettled.Store(c.settled)
		err := errors.Join(os.MkdirAll(s.monStore(), 0o700), os.WriteFile(filepath.Join(s.monStore(), raftstore.VotersFile), []byte(c.voters), 0o600))
		if c.mark != nil {
			err = errors.Join(err, c.mark.Save(s.monStore()))
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := s.lacksVerdict(clustermap.Growth{Index: c.seen}); got != c.wait {
			t.Errorf("%s: the OSDs wait: %v", name, got)
		}
	}
}
