package connect

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/shell/monlist"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// MonCommand sends a command such as "osd", "tree" to the leading monitor.
func (e *Env) MonCommand(ctx context.Context, words ...string) (json.RawMessage, error) {
	m, err := e.DialForCalls(ctx, NewInstance(wire.KindTool, 0))
	if err != nil {
		return nil, err
	}
	defer m.Close()
	return MonCommand(ctx, m, words...)
}

// MonCommand is Env.MonCommand on an open connection.
func MonCommand(ctx context.Context, m *monc.Client, words ...string) (json.RawMessage, error) {
	return awaitVersions(ctx, func() (json.RawMessage, error) { return sendCommand(ctx, m, words) })
}

// awaitVersions repeats a command for up to 10 s while the leader lacks the versions of some daemons,
// as it does just after its election. That refusal has changed nothing.
func awaitVersions(ctx context.Context, send func() (json.RawMessage, error)) (json.RawMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for {
		reply, err := send()
		var refused *mon.Refused
		if !errors.As(err, &refused) || !strings.HasSuffix(refused.Text, "is not known yet; try again") {
			return reply, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(500 * time.Millisecond):
		}
	}
}

func sendCommand(ctx context.Context, m *monc.Client, words []string) (json.RawMessage, error) {
	args, err := json.Marshal(words)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	r, err := m.Call(ctx, &wire.MonCommand{Args: args})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(words, " "), err)
	}
	rep, ok := r.(*wire.MonCommandReply)
	switch {
	case !ok:
		return nil, fmt.Errorf("%s: the monitors answered with %v", strings.Join(words, " "), r.WireType())
	case rep.Text != "":
		return nil, &mon.Refused{Errno: rep.Errno, Text: rep.Text}
	case rep.Errno != 0:
		return nil, fmt.Errorf("%s: %w", strings.Join(words, " "), syscall.Errno(rep.Errno))
	}
	return rep.JSON, nil
}

// OSDIDs lists the OSDs that the monitors know.
func (e *Env) OSDIDs(ctx context.Context) (ids []int, err error) {
	v, err := e.MonCommand(ctx, "osd", "df")
	if err != nil {
		return nil, err
	}
	var rows []struct{ ID int }
	if err := json.Unmarshal(v, &rows); err != nil {
		return nil, fmt.Errorf("osd df: %w", err)
	}
	for _, r := range rows {
		ids = append(ids, r.ID)
	}
	return ids, nil
}

// Monitors is the list of configured and learned monitors.
func (e *Env) Monitors() monlist.List { return monlist.List{Conf: e.Conf, Log: e.Log} }

// DialMonitors opens a connection that follows the maps until it is closed.
func (e *Env) DialMonitors(ctx context.Context) (*monc.Client, error) {
	return e.DialMonitorsAs(ctx, NewInstance(wire.KindTool, 0))
}

// FreeOSD is the lowest number that no OSD has.
func (e *Env) FreeOSD(ctx context.Context) (int, error) {
	ids, err := e.OSDIDs(ctx)
	if err != nil {
		return 0, err
	}
	id := 0
	for slices.Contains(ids, id) {
		id++
	}
	return id, nil
}

// DialMonitorsAs is DialMonitors for a caller that has its own instance.
func (e *Env) DialMonitorsAs(ctx context.Context, self wire.Instance) (*monc.Client, error) {
	return e.dialMonitors(ctx, self, monc.Config{Addrs: e.Monitors().Addrs()})
}

// DialForCalls is DialMonitorsAs for a caller that needs neither the OSDMap nor the FSMap.
func (e *Env) DialForCalls(ctx context.Context, self wire.Instance) (*monc.Client, error) {
	return e.dialMonitors(ctx, self, monc.Config{Addrs: e.Monitors().Addrs(), OnlyCalls: true})
}

// DialMonitorsVia is DialMonitors for a caller that knows of a further monitor, which is tried first.
func (e *Env) DialMonitorsVia(ctx context.Context, addr string) (*monc.Client, error) {
	return e.dialMonitors(ctx, NewInstance(wire.KindTool, 0), monc.Config{Addrs: append([]string{addr}, e.Monitors().Addrs()...)})
}

func (e *Env) dialMonitors(ctx context.Context, self wire.Instance, cfg monc.Config) (*monc.Client, error) {
	cfg.Net = e.Net
	cfg.Log = e.Log
	cfg.Self = msgr.Peer{Instance: self, Cluster: e.Conf.Cluster}
	cfg.OnMonMap = e.Monitors().Remember
	cfg.Growth = e.Monitors()
	cfg.Patience = 10 * time.Second
	m, err := monc.Dial(ctx, cfg)
	if errors.Is(err, msgr.ErrFeatures) || errors.Is(err, msgr.ErrRefused) || msgr.AuthFailed(err) {
		return nil, err
	}
	if errors.Is(err, monc.ErrStaleMonitor) {
		return nil, fmt.Errorf("%w. Start the other monitors, or delete %s if the whole cluster was put back on purpose", errors.Unwrap(err), e.Monitors().GrowthPath())
	}
	if errors.Is(err, monc.ErrNoLeader) {
		return nil, fmt.Errorf("%w: there is no quorum among %s; start the missing ones", monc.ErrNoLeader, strings.Join(e.Conf.MonAddrs, ", "))
	}
	if err != nil {
		return nil, fmt.Errorf("no monitor answers at %s within 10 s: is the cluster running? (%w)", strings.Join(e.Conf.MonAddrs, ", "), dialCause(err))
	}
	return m, nil
}

// dialCause strips the layers of a monc.Dial error that only repeat the monitors' addresses.
func dialCause(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op
	}
	return cmp.Or(errors.Unwrap(err), err)
}

// MonitorTime reads the clock of the leading monitor. It reports false if that is older than
// version 0.3.0.
func MonitorTime(ctx context.Context, m *monc.Client) (now time.Time, ok bool, err error) {
	reply, err := MonCommand(ctx, m, "time")
	if _, unknown := errors.AsType[*mon.Refused](err); unknown {
		return now, false, nil
	}
	if err == nil {
		err = json.Unmarshal(reply, &now)
	}
	return now, err == nil, err
}
