package dev

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// CheckSeededBugs refuses seeded bugs in a configuration that `capstan dev` has not made.
func CheckSeededBugs(c *conf.Config, path string) error {
	if len(c.Wrong) == 0 {
		return nil
	}
	m, err := datadir.ReadMeta(filepath.Dir(path))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err == nil && m.Role == "dev" && m.Cluster == c.Cluster.String() {
		return nil
	}
	return fmt.Errorf("%s switches on seeded bugs (wrong = %q), and is not the configuration of a `capstan dev` cluster: take the line out", path, c.Wrong)
}

// LogSeededBugs logs a warning if seeded bugs are enabled.
func LogSeededBugs(log zerolog.Logger, c *conf.Config) {
	if len(c.Wrong) > 0 {
		log.Warn().Strs("wrong", c.Wrong).Msg("WRONG ON PURPOSE: seeded bugs are on; this cluster breaks its promises")
	}
}

// SeededBugsWarning returns the warning for a terminal, or "" without seeded bugs.
func SeededBugsWarning(c *conf.Config) string {
	if len(c.Wrong) == 0 {
		return ""
	}
	return "WRONG ON PURPOSE: seeded bugs are on (" + strings.Join(c.Wrong, ", ") + "); this cluster breaks its promises"
}
