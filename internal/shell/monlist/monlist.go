// Package monlist remembers a cluster's monitors in a file beside the configuration, so that a
// process can start after the monitors that the configuration names are gone.
package monlist

import (
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/internal/base/smallfile"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

const suffix = ".mons"

// record holds only for the configuration that it was learned with: editing that resets it.
type record struct {
	Cluster    string               `json:"cluster"`
	Configured []string             `json:"configured"`
	Monitors   []clustermap.MonInfo `json:"monitors"`
}

// List is the remembered monitors of one configuration. It is a cache, so errors are only logged.
type List struct {
	Conf *conf.Config
	Log  zerolog.Logger
}

// Learned returns the monitors last seen, or nil if they never differed from the configured ones.
func (l List) Learned() []clustermap.MonInfo {
	if l.Conf.Path == "" {
		return nil
	}
	var r record
	b, err := smallfile.Read(l.Conf.Path+suffix, maxFileMiB)
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.Log.Warn().Err(err).Msgf("ignoring %s", l.Conf.Path+suffix)
	}
	if err != nil || r.Cluster != l.Conf.Cluster.String() || !slices.Equal(r.Configured, l.Conf.MonAddrs) {
		return nil
	}
	return r.Monitors
}

// Addrs returns the configured addresses, then the learned ones.
func (l List) Addrs() []string {
	addrs := slices.Clone(l.Conf.MonAddrs)
	for _, in := range l.Learned() {
		if !slices.Contains(addrs, in.Addr) {
			addrs = append(addrs, in.Addr)
		}
	}
	return addrs
}

// The caller of Remember reads the monitors' messages, and must go on if the disk hangs. A map that is
// left out because so many saves wait comes again with the next connection.
const (
	savePatience = time.Second
	maxSaves     = 16
)

var saves atomic.Int32

// Remember saves the monitors of m if they have changed. It waits only briefly for the disk.
func (l List) Remember(m *clustermap.MonMap) { l.saveBriefly(func() { l.save(m) }) }

func (l List) saveBriefly(save func()) {
	if l.Conf.Path == "" || saves.Load() >= maxSaves {
		return
	}
	saves.Add(1)
	saved := make(chan struct{})
	go func() {
		defer close(saved)
		defer saves.Add(-1)
		save()
	}()
	select {
	case <-saved:
	case <-time.After(savePatience):
	}
}

func (l List) save(m *clustermap.MonMap) {
	learned := l.Learned()
	if slices.Equal(learned, m.Mons) || learned == nil && slices.Equal(AddrsOf(m.Mons), l.Conf.MonAddrs) {
		return
	}
	b, err := json.Marshal(record{l.Conf.Cluster.String(), l.Conf.MonAddrs, m.Mons})
	if err == nil {
		err = atomicfile.Write(l.Conf.Path+suffix, b, 0o644)
	}
	if err != nil {
		l.Log.Info().Err(err).Strs("mon_addrs", AddrsOf(m.Mons)).Msg("cannot remember the current monitors: update mon_addrs")
	}
}

// AddrsOf lists the addresses of monitors.
func AddrsOf(mons []clustermap.MonInfo) (addrs []string) {
	for _, in := range mons {
		addrs = append(addrs, in.Addr)
	}
	return addrs
}

const maxFileMiB = 1
