package cluster

import (
	"fmt"
	"io"
	"os"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/conf"
	"github.com/capstan-fs/capstan/internal/logs"
)

// Logger returns the logger of a long-running process. From then on SIGHUP reopens its file.
func Logger(level string, w io.Writer) (zerolog.Logger, error) {
	log, err := logs.New(level, w)
	if f, ok := w.(*os.File); ok && err == nil {
		logs.ReopenOnHangup(f, log)
	}
	return log, err
}

// ToolEnv is the environment of a verb that only talks to a cluster: it logs to stderr what
// is at least a warning.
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
