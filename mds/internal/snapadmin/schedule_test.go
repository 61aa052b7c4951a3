package snapadmin

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/wire"
)

func TestAScheduleIsDueWhenTheClockIsSetBack(t *testing.T) {
	const root, right, ahead = 7, 1000, 90_000
	m := &Manager{Env: &env.Env{Now: 1, Wall: wire.Time{Sec: ahead}}, Table: &snaptable.Table{}}
	m.plan(root, ahead+3)
	m.runSchedules()
	if m.dueAt[root] != ahead+3 {
		t.Fatalf("it is due at %d", m.dueAt[root])
	}
	m.Env.Wall.Sec = right
	m.runSchedules()
	if at, waits := m.dueAt[root]; waits {
		t.Errorf("it still waits for %d", at)
	}
}
