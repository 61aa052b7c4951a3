// Package connect holds what the daemons, mounts and tools of one process share: configuration,
// network and log. It connects them to the monitors and to the admin interface of daemons.
package connect

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"os"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/base/logs"
	"github.com/capstan-fs/capstan/internal/base/metrics"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// NewEnv is the environment of a mount or a tool. It uses TLS if c has a key.
func NewEnv(c *conf.Config, log zerolog.Logger) (*Env, error) {
	network, err := auth.ToolNetwork(msgr.TCP(), c, log)
	if err != nil {
		return nil, err
	}
	return &Env{Net: network, Conf: c, Log: log}, nil
}

// DaemonEnv is the environment of a daemon. It uses TLS if c has a key.
func DaemonEnv(c *conf.Config, log zerolog.Logger) (*Env, error) {
	network, err := auth.DaemonNetwork(netaddr.Network{Network: msgr.TCP(), Monitors: c.MonAddrs, Host: c.Advertise}, c, log)
	if err != nil {
		return nil, err
	}
	return &Env{Net: network, Conf: c, Log: log}, nil
}

// Env is what the daemons and mounts of one process share.
type Env struct {
	Net  msgr.Network
	Conf *conf.Config
	Log  zerolog.Logger

	Metrics *metrics.Server // nil: off

	JoinOnly bool // StartMon never creates a cluster

	RaftListen string // StartMon's Raft address; empty: the configured or remembered one
}

// NewInstance returns a random identity for one run of a daemon, client or tool.
func NewInstance(kind wire.Kind, num uint32) wire.Instance {
	var b [8]byte
	if _, err := rand.Read(b[:]); err != nil {
		panic(err) // documented never to fail
	}
	return wire.Instance{Kind: kind, Num: num, Nonce: binary.LittleEndian.Uint64(b[:])}
}

// NewClusterID returns a random cluster UUID.
func NewClusterID() (u wire.UUID) {
	if _, err := rand.Read(u[:]); err != nil {
		panic(err)
	}
	return u
}

// Logger returns the logger of a long-running process. From then on SIGHUP reopens its file, and
// the process never waits long for that file.
func Logger(level string, w io.Writer) (zerolog.Logger, error) {
	f, isFile := w.(*os.File)
	if isFile {
		logs.Decouple(f)
	}
	log, err := logs.New(level, w)
	if isFile && err == nil {
		logs.ReopenOnHangup(f, log)
	}
	return log, err
}

// ToolEnv is the environment of a command that only talks to a cluster. It logs warnings and errors
// to stderr.
func ToolEnv(c *conf.Config) (*Env, error) {
	log, err := logs.New("warn", os.Stderr)
	if err != nil {
		return nil, err
	}
	if len(c.MonAddrs) == 0 {
		return nil, fmt.Errorf("the configuration names no monitors: set mon_addrs")
	}
	return NewEnv(c, log)
}

// ServeMetrics serves the metrics of this process's daemons and mounts at metrics_listen, including
// those that start later. A failure to listen is only logged: metrics are not worth an outage.
func (e *Env) ServeMetrics() {
	var err error
	if e.Metrics, err = metrics.Listen(e.Conf.MetricsListen); err != nil {
		e.Log.Error().Err(err).Msg("no metrics are served")
	} else if e.Metrics != nil {
		e.Log.Info().Str("url", "http://"+e.Metrics.Addr()+"/metrics").Msg("metrics")
	}
}

// SeededBugs returns the configured seeded bugs. conf.Check has validated their names.
func (e *Env) SeededBugs() wrong.Set {
	s, err := wrong.Parse(e.Conf.Wrong)
	must.Holdf(err == nil, "%v", err)
	return s
}
