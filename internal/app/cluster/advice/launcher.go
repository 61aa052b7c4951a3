// Package advice has the parts of remedies that `capstan health` and `capstan why` share.
package advice

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// Launcher says how the daemons of a cluster are started. The zero value is a real cluster's.
type Launcher struct {
	DevDir string // the directory of a cluster that `capstan dev` runs
}

// LauncherIn returns the launcher of the cluster whose configuration is in dir.
func LauncherIn(dir string) Launcher {
	if meta, err := datadir.ReadMeta(dir); err != nil || meta.Role != "dev" || dir == "" {
		return Launcher{}
	}
	return Launcher{DevDir: dir}
}

// LauncherOf returns the launcher of the cluster that c names.
func LauncherOf(c *conf.Config) Launcher {
	if c.Path == "" {
		return Launcher{}
	}
	return LauncherIn(filepath.Dir(c.Path))
}

// Start says how to start a daemon such as osd.1. The role alone, such as "mds", means any.
func (l Launcher) Start(daemon string) string {
	if l.DevDir != "" {
		return fmt.Sprintf("`capstan dev up --dir %s`", printable.Word(l.DevDir))
	}
	role, name, named := strings.Cut(daemon, ".")
	switch {
	case !named || strings.Contains(name, ":"): // a monitor may be known only by its address
		return fmt.Sprintf("`capstan server` on its host, or `capstan %s` if it runs by itself", role)
	case role == "osd":
		return fmt.Sprintf("`capstan server` on its host, or `capstan osd --id %s` if it runs by itself", printable.Word(name))
	}
	return fmt.Sprintf("`capstan server` on its host, or `capstan %s --name %s` if it runs by itself", role, printable.Word(name))
}

// AddMDS says how to get one more metadata daemon, for a file system of so many ranks.
func (l Launcher) AddMDS(ranks uint32) string {
	if l.DevDir != "" {
		return fmt.Sprintf("start a metadata daemon: `capstan dev up --dir %s --ranks %d`", printable.Word(l.DevDir), max(ranks, 1))
	}
	return "start a metadata daemon: `capstan server` on a server that is down, or `capstan mds`"
}
