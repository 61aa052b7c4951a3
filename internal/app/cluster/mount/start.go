package mount

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// Startup are the options that say how a mount comes up. They mean nothing to a running one.
type Startup struct {
	Wait       bool          // for the cluster, instead of failing when no monitor answers
	Timeout    time.Duration // mount_timeout=; 0: no limit
	Background bool          // bg: the command returns while the mount waits
	Overmount  bool          // on top of another file system, as mount(8) does
}

// parse reports whether an option is one of these.
func (s *Startup) parse(option string) (ours bool, err error) {
	switch key, value, _ := strings.Cut(option, "="); {
	case option == "bg":
		s.Wait, s.Background = true, true
	case option == "fg":
		s.Background = false
	case option == "overmount":
		s.Overmount = true
	case key == "mount_timeout":
		s.Wait = true
		if s.Timeout, err = units.Duration(value); err == nil && s.Timeout < 0 {
			err = errors.New("it is negative")
		}
		if err != nil {
			return true, fmt.Errorf("mount option %q: %w", option, err)
		}
	default:
		return false, nil
	}
	return true, nil
}

// String returns the options as after -o.
func (s Startup) String() string {
	var list []string
	if s.Wait {
		list = append(list, "mount_timeout="+s.Timeout.String())
	}
	if s.Background {
		list = append(list, "bg")
	}
	if s.Overmount {
		list = append(list, "overmount")
	}
	return strings.Join(list, ",")
}

// ParseCommandOptions is ParseOptions for a command line or fstab. A mount that is marked _netdev is
// made at boot, perhaps before its servers are up, so it waits for them.
func ParseCommandOptions(lists []string, sloppy bool) (Options, error) {
	list := strings.Join(lists, ",")
	o, err := ParseOptions(list, sloppy)
	for _, option := range fuse.SplitOptions(list) {
		o.Startup.Wait = o.Startup.Wait || option == "_netdev"
	}
	return o, err
}

// awaitMonitors returns when the monitors have a quorum, or refuse this host.
func awaitMonitors(ctx context.Context, e *connect.Env) error {
	const pause, reportEvery = time.Second, 5 * time.Minute
	var reported time.Time
	var last error
	for ctx.Err() == nil {
		mons, err := e.DialForCalls(ctx, connect.NewInstance(wire.KindClient, 0))
		switch {
		case err == nil:
			mons.Close()
			return nil
		case errors.Is(err, msgr.ErrFeatures), errors.Is(err, msgr.ErrRefused), msgr.AuthFailed(err):
			return err
		case time.Since(reported) > reportEvery && ctx.Err() == nil:
			reported = time.Now()
			e.Log.Warn().Err(err).Msg("the mount waits for the cluster")
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
	return errors.Join(context.Cause(ctx), last)
}

// CheckHost reports why this host cannot make the mount, as far as that is known without the cluster.
func (s *Spec) CheckHost() error {
	if err := s.Cache.checkOutside(s.Mountpoint); err != nil {
		return err
	}
	if !s.Startup.Overmount || !localmount.Covers(s.Mountpoint) {
		if err := localmount.CheckMountpoint(s.Mountpoint); err != nil {
			return err
		}
	}
	return localmount.CheckFUSE()
}

// mount checks the mountpoint again, because another mount may have waited for the cluster too.
func (s *Spec) mount(ctx context.Context, cfg fuse.Config) (*fuse.Server, error) {
	if s.Startup.Wait {
		release, err := localmount.Claim(s.Mountpoint)
		if err != nil {
			return nil, err
		}
		defer release()
	}
	if err := cmp.Or(context.Cause(ctx), s.CheckHost()); err != nil {
		return nil, err
	}
	cfg.Overmount = localmount.Covers(s.Mountpoint)
	return fuse.Mount(ctx, cfg)
}
