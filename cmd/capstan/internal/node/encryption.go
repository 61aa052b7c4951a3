package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/base/blockdev"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

const forgottenEvery = 2 * time.Second

// Unlock makes the configuration of an encrypted host readable.
func (o Setup) Unlock(ctx context.Context) error {
	return encryption.UnlockHost(ctx, o.Dir, o.SecretFrom)
}

// fingerprints returns those of a joining host's secrets, once it is clear that it can use them.
func (o Setup) fingerprints(ctx context.Context) (_ []string, err error) {
	source := o.SecretFrom
	if source == "" {
		if source, err = encryption.HostSource(o.Dir); err != nil || source == "" {
			return nil, err
		}
	}
	secrets, err := source.Read(ctx)
	if err != nil {
		return nil, err
	}
	if !encryption.HasKey(o.Dir) { // before the cluster admits a host that could not seal its keys
		if err := errors.Join(secrets.CheckCurrent(), source.Confirm(ctx, secrets)); err != nil {
			return nil, err
		}
	}
	return secrets.Fingerprints(), encryption.Check(o.Dir)
}

// dirOf is the data directory of a disk's OSD.
func (s *state) dirOf(d *disk) string {
	if d.Path == "" || d.DB != "" || blockdev.Is(d.Path) {
		return s.dataDir(d, d.OSD)
	}
	return d.Path
}

// rememberKey notes a disk that this server stops using. Its key is not destroyed yet, because the
// disk may be on its way to another server.
func (s *state) rememberKey(d disk) {
	if s.encrypted && d.OSD != wire.NoOSD {
		s.Forgotten = slices.DeleteFunc(s.Forgotten, func(o *disk) bool { return o.OSD == d.OSD })
		s.Forgotten = append(s.Forgotten[max(0, len(s.Forgotten)+1-mon.MaxDisks):], &d)
	}
}

// watchForgotten destroys the key of each forgotten disk, once the cluster has retired its OSD.
func (s *server) watchForgotten(ctx context.Context, mons *monc.Client) {
	for wait := time.Duration(0); sleep(ctx, wait); {
		wait = forgottenEvery
		s.stateMu.Lock()
		forgotten := slices.Clone(s.state.Forgotten)
		s.stateMu.Unlock()
		for _, d := range forgotten {
			if err := s.settleForgotten(ctx, mons, d); err != nil && ctx.Err() == nil {
				s.env.Log.Error().Err(err).Msgf("the key of the forgotten %s is not destroyed yet", osdName(d.OSD))
				wait = time.Minute
			}
		}
	}
}

func (s *server) settleForgotten(ctx context.Context, mons *monc.Client, d *disk) error {
	s.stateMu.Lock()
	usedAgain := slices.ContainsFunc(s.state.Disks, func(o *disk) bool { return o.OSD == d.OSD })
	s.stateMu.Unlock()
	if !usedAgain {
		if retired, err := isRetired(ctx, mons, d.OSD); err != nil || !retired {
			return err
		}
		if err := s.destroyKey(s.state.dirOf(d), osdName(d.OSD)); err != nil {
			return err
		}
	}
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	s.state.Forgotten = slices.DeleteFunc(s.state.Forgotten, func(o *disk) bool { return o == d })
	return s.state.save()
}

// isRetired reports whether an OSD was removed, or is drained of all replicas and shards.
func isRetired(ctx context.Context, mons *monc.Client, id wire.OSDID) (bool, error) {
	m := mons.OSDMap()
	o, known := m.OSDs[id]
	if !known || o.Reweight != 0 {
		return !known && m.Epoch != 0, nil
	}
	if m.AwaitingPGs()[id] > 0 || health.WhyShardsAreAwaited(m) != "" { // its disk may have more than the primaries know
		return false, nil
	}
	for _, pg := range m.PGs {
		if slices.ContainsFunc(slices.Concat(pg.InSync, pg.Learners), func(mb clustermap.Member) bool { return mb.ID == id }) {
			return false, nil
		}
	}
	var rows []struct{ Coding *wire.CodingStat }
	dump, err := connect.MonCommand(ctx, mons, "pg", "dump")
	if err == nil {
		err = json.Unmarshal(dump, &rows)
	}
	for _, row := range rows {
		if c := row.Coding; c != nil && (!c.Counted || c.Objects > 0 && slices.Contains(c.Holders, id)) {
			return false, nil
		}
	}
	return err == nil, err
}

// destroyKey does nothing to a directory that is gone, plain or another daemon's by now.
func (s *server) destroyKey(dir, daemon string) error {
	meta, err := datadir.ReadMeta(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if meta.Name != daemon || meta.Cluster != s.env.Conf.Cluster.String() || !encryption.HasKey(dir) {
		return nil
	}
	if err := encryption.Destroy(dir); errors.Is(err, encryption.ErrStillReadable) {
		s.env.Log.Error().Err(err).Msgf("the data of the retired %s is not destroyed", daemon)
		return nil
	} else if err != nil {
		return fmt.Errorf("destroy the key of %s: %w", daemon, err)
	}
	s.env.Log.Warn().Str("dir", dir).Msgf("destroyed the key of the retired %s", daemon)
	return nil
}

// destroyAllKeys is for a retired server, whose daemons have stopped. Its configuration stays, so that
// the retirement can still be cancelled. The cluster revokes the keys in that.
func (s *server) destroyAllKeys() error {
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	st := s.state
	errs := []error{s.destroyKey(st.file("mon."+st.Name), "mon."+st.Name)}
	for _, d := range st.Disks {
		errs = append(errs, s.destroyKey(st.dirOf(d), osdName(d.OSD)))
	}
	return errors.Join(errs...)
}
