package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
)

// AddressChange is the result of SetAddress.
type AddressChange struct {
	Server  string `json:"server"`
	Old     string `json:"old"`
	New     string `json:"new"`
	Monitor bool   `json:"monitor"`

	// Registered is false if no quorum answered. The server then tells the monitors when it starts.
	Registered bool `json:"registered"`
}

// SetAddress gives the stopped server in dir another address: HOST, or HOST:PORT to move the port
// of its monitor too. The leading monitor then changes the address of that monitor.
func SetAddress(ctx context.Context, dir, address string) (change AddressChange, err error) {
	if dir, err = fullpath.Of(dir); err != nil {
		return change, err
	}
	if !(Setup{Dir: dir}).Complete() {
		return change, fmt.Errorf("%s is not a server's directory: run this on the server, with its --dir", dir)
	}
	lock, err := datadir.Lock(dir)
	if err != nil {
		return change, fmt.Errorf("stop the server first: %w", err)
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	s, err := loadState(dir)
	if err != nil {
		return change, err
	}
	if _, err := os.Stat(s.file(confName)); err != nil {
		if err := (Setup{Dir: dir}).Unlock(ctx); err != nil {
			return change, err
		}
	}
	c, err := conf.Load(s.file(confName))
	if err != nil {
		return change, err
	}
	log, err := connect.Logger("error", os.Stderr)
	if err != nil {
		return change, err
	}
	env, err := connect.DaemonEnv(c, log)
	if err != nil {
		return change, err
	}
	return s.setAddress(ctx, env, address)
}

// FollowAdvertise is SetAddress for a launcher that is told the host's address at every start. It
// does nothing if that is the server's address already.
func (o Setup) FollowAdvertise(ctx context.Context) error {
	s, err := loadState(o.Dir)
	if err != nil || o.Advertise == "" || netaddr.Same(netaddr.WithPortOf(o.Advertise, s.Addr), s.Addr) {
		return err
	}
	_, err = SetAddress(ctx, o.Dir, o.Advertise)
	return err
}

func (s *state) setAddress(ctx context.Context, env *connect.Env, address string) (change AddressChange, err error) {
	change = AddressChange{Server: s.Name, Old: s.Addr, Monitor: s.Monitor}
	if change.New, err = netaddr.Monitor(netaddr.WithPortOf(address, s.Addr)); err != nil {
		return change, err
	}
	if err := netaddr.CheckLocal(change.New); err != nil {
		return change, err
	}
	monitors := env.Monitors().Addrs()
	others := slices.DeleteFunc(slices.Clone(monitors), func(addr string) bool { return addr == change.Old })
	s.Addr = change.New
	if len(others) > 0 {
		route, err := netaddr.RouteTo(others)
		if err == nil {
			err = route.CheckReachable(change.New)
		}
		if err != nil {
			return change, err
		}
		err = s.register(ctx, env, false)
		if _, refused := errors.AsType[*mon.Refused](err); refused || msgr.AuthFailed(err) {
			s.Addr = change.Old
			return change, errors.Join(err, s.save())
		}
		change.Registered = err == nil
	}
	if s.Monitor && !slices.Contains(others, change.New) {
		env.Conf.MonAddrs = append(others, change.New)
		if err := env.Conf.Update("mon_addrs"); err != nil {
			return change, err
		}
	}
	return change, s.save()
}

// awaitAddress waits until the host has the server's address, as it may not early in a boot. It
// returns false if ctx ends first.
func (s *server) awaitAddress(ctx context.Context) bool {
	for n := 0; ; n++ {
		err := netaddr.CheckLocal(s.state.Addr)
		if err == nil {
			return true
		}
		if n%30 == 0 {
			s.env.Log.Error().Err(err).Msg("waiting for this server's address; if it has changed, stop the server and run `capstan server set-address NEW`")
		}
		if !sleep(ctx, time.Second) {
			return false
		}
	}
}
