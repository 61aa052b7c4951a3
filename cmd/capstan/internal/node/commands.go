package node

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/base/blockdev"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
	"github.com/capstan-fs/capstan/osd/server/store"
	"github.com/capstan-fs/capstan/wire"
)

// command is the command line of one of the server's daemons.
func (s *server) command(role, dir string, args ...string) []string {
	return slices.Concat([]string{s.program, role}, args, []string{"--data", dir, "--conf", s.env.Conf.Path,
		"--advertise", netaddr.Host(s.state.Addr), "--metrics-listen="}, s.flags)
}

func (s *server) monCommand(context.Context) ([]string, error) {
	if err := s.checkFork(); err != nil {
		return nil, err
	}
	st := s.state
	begin := "--join"
	if st.Founder && exists(filepath.Join(encryption.PrivateDir(st.dir), auth.SeedFile)) { // the monitor deletes it once the cluster exists
		begin = "--pool-size=1"
	}
	raftAddr, err := netaddr.NextPort(st.Addr)
	return s.command("mon", st.file("mon."+st.Name), "--name", st.Name, "--listen", st.Addr, "--raft-listen", raftAddr, begin), err
}

func (s *server) osdCommand(ctx context.Context, d *disk) ([]string, error) {
	if err := d.checkDatabaseMounted(); err != nil {
		return nil, err
	}
	if err := s.mendOSD(d); err != nil {
		return nil, err
	}
	id, device, err := s.locate(d)
	if err != nil {
		device = d.Path
		id, err = s.identify(ctx, d)
	}
	if err != nil {
		return nil, err
	}
	dir, args := s.state.file(osdName(id)), []string{"--id", fmt.Sprint(id), "--osd-host", s.state.Name}
	raw := blockdev.Is(d.Path)
	if d.DB != "" || d.Path != "" && !raw {
		link := dir
		dir = d.Path
		if raw {
			dir = s.state.dataDir(d, id)
		}
		if err := linkOSD(link, dir); err != nil {
			s.env.Log.Warn().Err(err).Msgf("`capstan daemon` will not find %s", osdName(id))
		}
	}
	if raw {
		return s.command("osd", dir, append(args, "--osd-device", device)...), nil
	}
	if !s.sized {
		size, err := s.defaultSize(dir)
		if err != nil {
			return nil, err
		}
		args = append(args, "--osd-size", fmt.Sprint(size))
	}
	return s.command("osd", dir, args...), nil
}

// locate finds the device of an existing OSD, under whatever name it has since the last boot.
func (s *server) locate(d *disk) (id wire.OSDID, device string, err error) {
	s.stateMu.Lock()
	id = d.OSD
	s.stateMu.Unlock()
	dir := s.state.dataDir(d, id)
	if encryption.DiskOf(dir) != "" {
		device, err = encryption.LocateDevice(dir)
	} else {
		device, err = store.LocateDevice(filepath.Join(dir, "store"))
	}
	return id, device, err
}

// identify returns the id of the OSD to run on a disk. A blank directory keeps the id of the disk
// that it replaces. A blank device gets a new one, since the old device may come back.
func (s *server) identify(ctx context.Context, d *disk) (id wire.OSDID, err error) {
	id = wire.NoOSD
	if d.Path != "" {
		if id, err = d.owner(s.env.Conf.Cluster); err != nil { // before the lock: a failed disk may hang
			return 0, err
		}
	}
	mounted := d.Mount
	if id != wire.NoOSD && mounted == d.Path && mounted != "" { // the pods of version 0.5.0 had a mount there
		mounted = mountPoint(d.Path)
	}
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	if mounted != d.Mount && mounted != "/" {
		d.Mount = mounted
		if err := s.state.save(); err != nil {
			return 0, err
		}
	}
	switch {
	case id != wire.NoOSD && id != d.OSD:
		if blockdev.Is(d.Path) && slices.ContainsFunc(s.state.Disks, func(o *disk) bool { return o.OSD == id }) {
			return 0, fmt.Errorf("the device of %s is missing, and %s is that of %s", osdName(d.OSD), d.Path, osdName(id))
		}
		d.OSD = id
	case id == wire.NoOSD && blockdev.Is(d.Path) && hasOwnDevice(s.state.dataDir(d, d.OSD)):
		s.state.rememberKey(*d)
		d.Disk = unnumbered()
	case d.OSD != wire.NoOSD:
		return d.OSD, nil
	}
	err = s.state.register(ctx, s.env, true)
	return d.OSD, err
}

// hasOwnDevice reports whether a data directory belongs to a device that may come back. A conversion
// blanks the device on purpose.
func hasOwnDevice(dir string) bool {
	hasStore := exists(filepath.Join(dir, "store", "store.json")) || encryption.DiskOf(dir) != ""
	return hasStore && !encryption.IsGivenUp(dir)
}
