// Package daemon starts a monitor, OSD or MDS from the configuration, with its data directory,
// admin socket and metrics.
package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/app/cluster/exits"
	"github.com/capstan-fs/capstan/internal/app/cluster/settings"
	"github.com/capstan-fs/capstan/internal/base/metrics"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// Daemon is a running monitor, OSD or MDS.
type Daemon struct {
	Name, Role string
	Addr       string
	Failed     <-chan error // receives the cause if it stops by itself; nil if it never does
	// ShouldRestart reports whether to start the daemon again after it failed with err. Call it
	// before Close. Nil means never.
	ShouldRestart func(ctx context.Context, err error) bool
	close         func() error
	dir           *datadir.Dir
	admin         *admin.Registry
	socket        *admin.Server
	source        metrics.Source
	env           *connect.Env
	settings      *settings.Tracker
	instance      wire.Instance // of an OSD or MDS
	encryption    *encryption.Agent
}

// RecordCrashes keeps the trace of a crash of this process in an OSD's directory. It is for a
// process that runs nothing else.
func (d *Daemon) RecordCrashes() {
	if d.Role != "osd" {
		return
	}
	if err := exits.RecordCrashes(d.dir.Path); err != nil {
		d.env.Log.Warn().Err(err).Msg("health will not tell a crash of this daemon from a kill")
	}
}

// Close stops the daemon cleanly and unlocks its directory.
func (d *Daemon) Close() error {
	d.env.Metrics.Remove(d.Name)
	d.socket.Close()
	err := d.close()
	if err == nil {
		err = exits.Forget(d.dir)
	}
	d.dir.Close()
	if err != nil {
		return fmt.Errorf("stop %s: %w", d.Name, err)
	}
	return nil
}

// start claims the directory, calls run and serves the admin socket. On failure it undoes all that.
func start(ctx context.Context, e *connect.Env, dir, role, name string, run func(d *Daemon) error) (*Daemon, error) {
	data, err := datadir.Claim(dir, e.Conf.Cluster, role, name)
	if err != nil {
		return nil, err
	}
	d := &Daemon{Name: name, Role: role, dir: data, admin: admin.NewRegistry(), env: e}
	d.settings = settings.NewTracker(role, e.Conf, e.Log.With().Str("daemon", name).Logger())
	if err := exits.ReportPredecessor(e, data); err != nil {
		e.Log.Warn().Err(err).Msg("the monitors will wait for the previous process's leases")
	}
	err = recoverDamage(dir, e.Log, func() error { return run(d) })
	if err == nil && !d.instance.IsZero() {
		if err := exits.Record(data, d.instance); err != nil {
			e.Log.Warn().Err(err).Msg("a crash of this daemon will not be reported at once")
		}
	}
	if err == nil {
		err = d.serveRepairs()
	}
	if err == nil {
		started := time.Now()
		d.admin.Register("status", func(json.RawMessage) (any, error) {
			return statusReply{
				Name: name, Role: role, Addr: d.Addr, PID: os.Getpid(), Cluster: data.Meta.Cluster,
				SeededBugs: e.SeededBugs().Names(), Started: started, Now: time.Now(), Metrics: e.Metrics.Addr(),
			}, nil
		})
		d.admin.Register("metrics", func(json.RawMessage) (any, error) { return metrics.Text(name, d.source) })
		d.admin.Register("version", func(json.RawMessage) (any, error) { return Release, nil })
		d.admin.Register("config", func(json.RawMessage) (any, error) { return d.settings.Report(), nil })
		d.addEncryptedMetric()
		e.Metrics.Add(name, d.source)
		path := e.Conf.AdminSocket
		if path == "" {
			path = data.File(admin.SocketName)
		}
		d.socket, err = admin.Serve(path, d.admin)
	}
	if err != nil {
		if d.socket == nil && d.close != nil {
			_ = d.close() // it ran, but came to nothing
		}
		data.Close()
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	return d, nil
}

// Release is what daemons report to `capstan versions`. The program sets it at start-up.
var Release = "unknown"

// recoverDamage calls run, which reads files that may be damaged. It turns a panic or a fault on a
// mapped file into an error that names the directory.
func recoverDamage(dir string, log zerolog.Logger, run func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			log.Error().Str("dir", dir).Bytes("stack", debug.Stack()).Msgf("start: %v", p)
			err = fmt.Errorf("what is in %s is damaged: %v", dir, p)
		}
	}()
	return run()
}

// explainStartError adds advice to the error of a failed start.
func explainStartError(name, addr, setting string, err error) error {
	var op *net.OpError
	listening := errors.As(err, &op) && op.Op == "listen"
	if listening && op.Addr != nil {
		addr = op.Addr.String()
	}
	switch {
	case addr != "" && conf.CheckAddr(addr) != nil:
		return fmt.Errorf("%s: %w", name, conf.CheckAddr(addr))
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%s: the address %s is in use by another process: stop that one (`ss -ltnp` shows it), or choose another %s", name, addr, setting)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%s: %s is not an address of this machine: correct %s", name, addr, setting)
	case listening && errors.Is(err, syscall.EACCES):
		return fmt.Errorf("%s: this user may not listen on %s: choose a port above 1023 in %s", name, addr, setting)
	case errors.Is(err, msgr.ErrOtherCluster):
		return fmt.Errorf("%w: correct mon_addrs or cluster in the configuration", err)
	}
	return err
}

// statusReply answers the admin command "status".
type statusReply struct {
	Addr       string    `json:"addr"`
	Cluster    string    `json:"cluster"`
	Metrics    string    `json:"metrics"`
	Name       string    `json:"name"`
	Now        time.Time `json:"now"`
	PID        int       `json:"pid"`
	Role       string    `json:"role"`
	Started    time.Time `json:"started"`
	SeededBugs []string  `json:"wrong"`
}
