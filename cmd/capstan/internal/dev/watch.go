package dev

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/exits"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
)

// startWatcher leaves a process that runs Watch for the OSDs and MDSs among names.
func (d *Cluster) startWatcher(names ...string) error {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return strings.HasPrefix(name, "mon.") })
	if len(names) == 0 {
		return nil
	}
	_, _, err := proc.Spawn(d.logPath("watch"), startTimeout, append([]string{"dev", "watch", "--dir", d.Dir}, names...)...)
	return err
}

// Watch reports each of the named daemons to the monitors when it dies, as a supervisor would. It
// returns when all have ended.
func (d *Cluster) Watch(e *connect.Env, names []string) error {
	var wg sync.WaitGroup
	for _, name := range names {
		p, err := proc.Load(d.runPath(name))
		if err != nil {
			return fmt.Errorf("watch %s: %w", name, err)
		}
		wg.Go(func() {
			if err := errors.Join(p.Wait(), exits.Report(e, filepath.Join(d.Dir, name))); err != nil {
				e.Log.Warn().Err(err).Str("daemon", name).Msg("its end is not reported")
			}
		})
	}
	proc.NotifyParent("", nil)
	wg.Wait()
	return nil
}
