// Package adminc sends admin commands to the daemons of a cluster by name.
//
// It finds daemons in the monitors' maps and reaches them over the messenger. A daemon whose
// socket is at hand is asked through that instead, which also works without a quorum and with
// daemons of version 0.1.0.
package adminc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/msgr"
)

const (
	callTimeout = 30 * time.Second
	askTimeout  = 3 * time.Second // a stopped daemon must not hold up a survey of all
)

// Maps is the monitors' view. If they did not answer, Err says why and only Mons may be set.
type Maps struct {
	OSD  *clustermap.OSDMap
	FS   *clustermap.FSMap
	Mons []clustermap.MonInfo
	Err  error
}

// Addrs returns the address of each daemon by name. That of an OSD marked down is empty.
func (m Maps) Addrs() map[string]string {
	addrs := map[string]string{}
	for _, mon := range m.Mons {
		addrs["mon."+mon.Name] = mon.Addr
	}
	if m.Err != nil {
		return addrs
	}
	for id, o := range m.OSD.OSDs {
		if !o.Up {
			o.Addr = "" // another daemon may have the port by now
		}
		addrs[fmt.Sprintf("osd.%d", id)] = o.Addr
	}
	for _, d := range m.FS.Standbys {
		addrs["mds."+d.Name] = d.Addr
	}
	for _, r := range m.FS.Ranks {
		if r.Daemon.Name != "" {
			addrs["mds."+r.Daemon.Name] = r.Daemon.Addr
		}
	}
	return addrs
}

// Client serves one run of a tool. It is safe for concurrent use.
type Client struct {
	Net     msgr.Network
	Self    msgr.Peer
	Maps    func() Maps       // called often: it should fetch once
	Sockets map[string]string // admin sockets on this host, by daemon
	Dir     string            // above the data directories of those daemons

	// MonCommand asks the leading monitor. It is nil if Net is.
	MonCommand func(ctx context.Context, words ...string) (json.RawMessage, error)

	// ClientKey is set if Net has a client key. Daemons refuse and log its admin commands, so
	// callers that can do without an answer should not ask.
	ClientKey bool

	// Pool keeps connections between commands, if it is set. They must all be queries then.
	Pool *admin.Pool

	// LongWaits makes AskWaits ask only for the longest waits, which costs a busy rank little.
	LongWaits bool

	// Silence, if it is set, keeps Ask from waiting twice for the same daemon.
	Silence *Silence
}

// Names lists the daemons whose names have the prefix, in order.
func (c *Client) Names(prefix string) []string {
	all := c.Maps().Addrs()
	maps.Copy(all, c.Sockets)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

// Call runs a command on one daemon.
func (c *Client) Call(ctx context.Context, name, cmd string, args ...string) (json.RawMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	v, err := c.call(ctx, name, cmd, args)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return v, nil
}

func (c *Client) call(ctx context.Context, name, cmd string, args []string) (json.RawMessage, error) {
	var socketErr error
	if path, ok := c.Sockets[name]; ok {
		v, err := admin.Call(ctx, path, cmd, args)
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.ECONNREFUSED) {
			return v, err
		}
		socketErr = err
	}
	m := c.Maps()
	switch addr, known := m.Addrs()[name]; {
	case addr != "":
		return c.Pool.Call(ctx, c.Net, addr, c.Self, cmd, args)
	case known:
		return nil, errors.New("it is marked down")
	case socketErr != nil:
		return nil, socketErr
	case m.Err != nil:
		return nil, m.Err
	}
	return nil, fmt.Errorf("no such daemon; there are %s", strings.Join(c.Names(""), ", "))
}

// Ask is Call with a short timeout. It decodes the result into the value that into points to.
func (c *Client) Ask(ctx context.Context, name, cmd string, into any, args ...string) error {
	if err := c.Silence.Of(name); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	v, err := c.Call(limited, name, cmd, args...)
	if err != nil {
		if ctx.Err() == nil && Unanswered(err) {
			c.Silence.Add(name, err)
		}
		return err
	}
	return json.Unmarshal(v, into)
}

// AskWaits asks a metadata daemon what waits in its rank.
func (c *Client) AskWaits(ctx context.Context, name string, into any) error {
	if c.LongWaits {
		if err := c.Ask(ctx, name, "long-waits", into); !LacksCommand(err) {
			return err
		}
	}
	return c.Ask(ctx, name, "why", into)
}

// LacksCommand reports whether err says that the daemon's release does not have the command.
func LacksCommand(err error) bool {
	return err != nil && strings.Contains(err.Error(), `: no command "`)
}

// maxParallel bounds the connections of one survey.
const maxParallel = 64

// Answer is what one daemon replied to a survey.
type Answer[T any] struct {
	Daemon string
	Value  T
	Err    error
}

// Survey asks the named daemons in parallel and returns their answers in the same order.
func Survey[T any](ctx context.Context, c *Client, names []string, cmd string, args ...string) []Answer[T] {
	answers := make([]Answer[T], len(names))
	Each(names, func(i int, name string) {
		a := &answers[i]
		a.Daemon, a.Err = name, c.Ask(ctx, name, cmd, &a.Value, args...)
	})
	return answers
}

// SurveyPatiently is Survey with the long timeout of Call.
func SurveyPatiently[T any](ctx context.Context, c *Client, names []string, cmd string) []Answer[T] {
	answers := make([]Answer[T], len(names))
	Each(names, func(i int, name string) {
		value, err := c.Call(ctx, name, cmd)
		if err == nil {
			err = json.Unmarshal(value, &answers[i].Value)
		}
		answers[i].Daemon, answers[i].Err = name, err
	})
	return answers
}

// Each calls f for all names in parallel.
func Each(names []string, f func(i int, name string)) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxParallel)
	for i, name := range names {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			f(i, name)
		})
	}
	wg.Wait()
}
