package mount

import (
	"context"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/session"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
)

// ReportVerb is the hidden verb with which a guard runs ReportDeath.
const ReportVerb = "report-dead-mount"

// reportLimit is about when the ranks would have evicted the mount anyway.
const reportLimit = 20 * time.Second

// ReportDeath ends a mount whose process has died, and its sessions. newEnv is called only after the
// programs on the mount have got their errors.
func ReportDeath(ctx context.Context, from *guard.Inheritance, mountpoint string, newEnv func() (*connect.Env, error)) error {
	state, err := mountstate.Open(from.State)
	if err != nil {
		return err
	}
	state.Load()
	if err := fuse.EndDeadMount(from, state); err != nil {
		return err
	}
	e, err := newEnv()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, reportLimit)
	defer cancel()
	mons, err := dialMonitors(ctx, e, false)
	if err != nil {
		return err
	}
	defer mons.Close()
	if err := client.EndSessions(ctx, session.Config(e, mons, sessionHost()+":"+mountpoint), state); err != nil {
		return err
	}
	e.Log.Warn().Str("mountpoint", mountpoint).Msg("the mount process has died: its caps and locks are released")
	return nil
}
