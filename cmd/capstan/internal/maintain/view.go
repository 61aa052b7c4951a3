package maintain

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const pollEvery = 500 * time.Millisecond

// Cluster is a connection to the monitors. Its maps follow theirs.
type Cluster struct {
	env    *connect.Env
	mons   *monc.Client
	pgs    pgFacts
	shards *shardFacts // of the last survey

	// Progress, if set, is told what a command waits for, whenever that changes.
	Progress func(text string)
}

// Dial connects to the monitors. If they have no quorum, it tries again until the deadline.
func Dial(ctx context.Context, env *connect.Env, deadline time.Time) (*Cluster, error) {
	for {
		mons, err := env.DialMonitors(ctx)
		if err == nil {
			return &Cluster{env: env, mons: mons}, nil
		}
		if msgr.AuthFailed(err) || !time.Now().Before(deadline) || !pause(ctx) {
			return nil, err
		}
	}
}

// pause is false if ctx ends first.
func pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(pollEvery):
		return true
	}
}

// Close ends the connection.
func (c *Cluster) Close() { c.mons.Close() }

// Command sends `server VERB` for the servers.
func (c *Cluster) Command(ctx context.Context, verb string, servers []string, args ...string) error {
	for _, name := range servers {
		if err := mon.CheckName(name); err != nil {
			return err
		}
	}
	_, err := connect.MonCommand(ctx, c.mons, append([]string{"server", verb, strings.Join(servers, ",")}, args...)...)
	if refused, ok := errors.AsType[*mon.Refused](err); ok && strings.HasPrefix(refused.Text, "unknown command") {
		return errors.New("the leading monitor is of an older release: upgrade all monitors first")
	}
	return err
}

// Servers lists the named servers, or all if none is named.
func (c *Cluster) Servers(ctx context.Context, names ...string) ([]mon.ServerRow, error) {
	var rows []mon.ServerRow
	answer, err := connect.MonCommand(ctx, c.mons, "server", "ls")
	if err == nil {
		err = json.Unmarshal(answer, &rows)
	}
	if err != nil || len(names) == 0 {
		return rows, err
	}
	return selectServers(rows, names)
}

func selectServers(rows []mon.ServerRow, names []string) ([]mon.ServerRow, error) {
	for _, name := range names {
		if !slices.ContainsFunc(rows, func(r mon.ServerRow) bool { return r.Name == name }) {
			return nil, &mon.Refused{Errno: mon.ENOENT, Text: fmt.Sprintf("no server %q: `capstan server ls` lists them", name)}
		}
	}
	return slices.DeleteFunc(rows, func(r mon.ServerRow) bool { return !slices.Contains(names, r.Name) }), nil
}

// ThisServer returns the name of the server whose configuration is in use.
func (c *Cluster) ThisServer(ctx context.Context) (string, error) {
	rows, err := c.Servers(ctx)
	if err != nil {
		return "", err
	}
	if i := slices.IndexFunc(rows, c.isThis); i >= 0 {
		return rows[i].Name, nil
	}
	return "", fmt.Errorf("%s is not the configuration of a server: name one from `capstan server ls`", c.env.Conf.Path)
}

func (c *Cluster) isThis(s mon.ServerRow) bool {
	key, err := auth.NameOfKey(c.env.Conf.AuthDaemonKey)
	return err == nil && key == s.Key
}

// await repeats check until it has nothing to wait for. It outlasts an election of the monitors,
// and refusals that ask to try again.
func (c *Cluster) await(ctx context.Context, check func() (waitsFor string, err error)) error {
	for said := ""; ; {
		text, err := check()
		switch refused, ok := errors.AsType[*mon.Refused](err); {
		case ok && refused.Errno == mon.EAGAIN:
			text = refused.Text
		case errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil:
			text = "the monitors do not answer"
		case err != nil || text == "":
			return err
		}
		if text != said && c.Progress != nil {
			c.Progress(text)
		}
		said = text
		if !pause(ctx) {
			return ctx.Err()
		}
	}
}

// view is the cluster at one moment, with some of its servers singled out.
type view struct {
	servers []mon.ServerRow
	others  []mon.ServerRow // only to judge a stop
	osd     *clustermap.OSDMap
	fs      *clustermap.FSMap
	mon     *clustermap.MonMap
}

func (c *Cluster) view(ctx context.Context, names []string) (view, error) {
	servers, err := c.Servers(ctx, names...)
	return view{servers: servers, osd: c.mons.OSDMap(), fs: c.mons.FSMap(), mon: c.mons.MonMap()}, err
}

func (v view) has(server string) bool {
	return slices.ContainsFunc(v.servers, func(s mon.ServerRow) bool { return s.Name == server })
}

// osds lists the servers' OSDs. A disk that has moved stays on its old server's list until that
// starts again, so CRUSH and the address have a say too.
func (v view) osds() (ids []wire.OSDID) {
	for _, s := range v.servers {
		for _, d := range s.Disks {
			o, exists := v.osd.OSDs[d.OSD]
			host, _ := v.osd.Crush.Parent(int32(d.OSD))
			if exists && (host.Name == s.Name || netaddr.Host(o.Addr) == netaddr.Host(s.Addr)) {
				ids = append(ids, d.OSD)
			}
		}
	}
	return ids
}

// runs reports whether one of the servers runs an MDS.
func (v view) runs(d clustermap.DaemonInfo) bool {
	server, _ := mon.SplitMDSName(d.Name)
	return v.has(server)
}

// hosts is runs, but includes an MDS that was started by hand on the host of one of the servers.
func (v view) hosts(d clustermap.DaemonInfo) bool {
	return v.runs(d) || !netaddr.IsLoopback(d.Addr) && slices.ContainsFunc(v.servers, func(s mon.ServerRow) bool {
		return netaddr.Host(d.Addr) == netaddr.Host(s.Addr)
	})
}
