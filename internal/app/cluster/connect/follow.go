package connect

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/monc"
)

// FollowAdmin is Admin for a tool that keeps sending queries. Its maps follow the monitors until ctx
// ends. While no monitor answers they stay as they were, so the daemons in them can still be asked.
func (e *Env) FollowAdmin(ctx context.Context, dir string) *adminc.Client {
	c := e.Admin(ctx, dir)
	c.Pool = &admin.Pool{}
	first := c.Maps
	var monitors atomic.Pointer[monc.Client]
	follow := sync.OnceFunc(func() { go e.keepMonitors(ctx, &monitors) })
	c.Maps = func() adminc.Maps {
		follow()
		if m := monitors.Load(); m != nil {
			return adminc.Maps{OSD: m.OSDMap(), FS: m.FSMap(), Mons: m.MonMap().Mons}
		}
		return first()
	}
	return c
}

// keepMonitors dials until it has a connection, which then reconnects by itself.
func (e *Env) keepMonitors(ctx context.Context, into *atomic.Pointer[monc.Client]) {
	for {
		if m, err := e.DialMonitors(ctx); err == nil { // the first maps carry the error
			into.Store(m)
			context.AfterFunc(ctx, m.Close)
			return
		}
		select {
		case <-time.After(2 * time.Second):
		case <-ctx.Done():
			return
		}
	}
}
