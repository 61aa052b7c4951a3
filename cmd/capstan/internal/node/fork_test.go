package node

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/mon"
)

func TestOnlyTheStoresOfASecondClusterStayDown(t *testing.T) {
	booted, refused := &disk{Disk: mon.Disk{OSD: 0}}, &disk{Disk: mon.Disk{OSD: 1}}
	s := &server{state: &state{dir: t.TempDir(), Name: "node1", Disks: []*disk{booted, refused}}}
	store := func(d *disk) string { return filepath.Join(s.state.dataDir(d, d.OSD), "store") }
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	check(os.MkdirAll(store(booted), 0o700), os.MkdirAll(store(refused), 0o700), os.MkdirAll(s.monStore(), 0o700))
	check(raftstore.StaleMark{Served: true, OSDs: []int32{0}}.Save(s.monStore()))

	check(s.settleFork(), s.checkFork(), s.checkForked(refused))
	if s.checkForked(booted) == nil {
		t.Fatal("the OSD of the second cluster may start")
	}

	// Its store is replaced, and the server restarts while the monitor still has its mark.
	check(os.RemoveAll(store(booted)), os.Mkdir(store(booted), 0o700))
	check(s.settleFork(), s.checkForked(booted))
}
