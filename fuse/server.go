package fuse

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/fuse/internal/hold"
	"github.com/capstan-fs/capstan/fuse/internal/thread"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxWrite      = 1 << 20
	maxBackground = 128
	minBackground = 16
)

// backgroundFor limits background requests by dirty_max. Each may be a write-back of maxWrite bytes
// that waits for room in the buffer.
func backgroundFor(c *client.Client) int {
	return int(min(max(c.DirtyLimit()/maxWrite, minBackground), maxBackground))
}

// wantCaps are asked for in INIT besides what go-fuse asks for by itself (B11). Never
// WRITEBACK_CACHE: with it the kernel would ignore the size and mtime we report (F11, B4).
const wantCaps = fuse.CAP_AUTO_INVAL_DATA | fuse.CAP_HANDLE_KILLPRIV_V2 | fuse.CAP_ATOMIC_O_TRUNC | fuse.CAP_DONT_MASK |
	fuse.CAP_READDIRPLUS | fuse.CAP_READDIRPLUS_AUTO | fuse.CAP_ASYNC_DIO | fuse.CAP_ASYNC_READ | fuse.CAP_BIG_WRITES |
	fuse.CAP_DIRECT_IO_ALLOW_MMAP | fuse.CAP_HAS_EXPIRE_ONLY | fuse.CAP_EXPORT_SUPPORT | fuse.CAP_PARALLEL_DIROPS |
	fuse.CAP_POSIX_LOCKS | fuse.CAP_FLOCK_LOCKS | fuse.CAP_POSIX_ACL | fuse.CAP_MAX_PAGES

// needCaps are those without which promises would be broken: the mount refuses.
const needCaps = fuse.CAP_AUTO_INVAL_DATA | fuse.CAP_ATOMIC_O_TRUNC | fuse.CAP_DONT_MASK | fuse.CAP_BIG_WRITES

var capNames = []struct {
	bit  uint64
	name string
}{
	{fuse.CAP_AUTO_INVAL_DATA, "AUTO_INVAL_DATA"}, {fuse.CAP_HANDLE_KILLPRIV_V2, "HANDLE_KILLPRIV_V2"},
	{fuse.CAP_ATOMIC_O_TRUNC, "ATOMIC_O_TRUNC"}, {fuse.CAP_DONT_MASK, "DONT_MASK"}, {fuse.CAP_READDIRPLUS, "DO_READDIRPLUS"},
	{fuse.CAP_READDIRPLUS_AUTO, "READDIRPLUS_AUTO"}, {fuse.CAP_ASYNC_DIO, "ASYNC_DIO"}, {fuse.CAP_ASYNC_READ, "ASYNC_READ"},
	{fuse.CAP_BIG_WRITES, "BIG_WRITES"}, {fuse.CAP_DIRECT_IO_ALLOW_MMAP, "DIRECT_IO_ALLOW_MMAP"},
	{fuse.CAP_HAS_EXPIRE_ONLY, "HAS_EXPIRE_ONLY"}, {fuse.CAP_EXPORT_SUPPORT, "EXPORT_SUPPORT"},
	{fuse.CAP_PARALLEL_DIROPS, "PARALLEL_DIROPS"}, {fuse.CAP_POSIX_LOCKS, "POSIX_LOCKS"}, {fuse.CAP_FLOCK_LOCKS, "FLOCK_LOCKS"},
	{fuse.CAP_POSIX_ACL, "POSIX_ACL"}, {fuse.CAP_MAX_PAGES, "MAX_PAGES"}, {fuse.CAP_WRITEBACK_CACHE, "WRITEBACK_CACHE"},
	{fuse.CAP_NO_OPEN_SUPPORT, "NO_OPEN_SUPPORT"}, {fuse.CAP_FILE_OPS, "FILE_OPS"}, {fuse.CAP_CACHE_SYMLINKS, "CACHE_SYMLINKS"},
	{fuse.CAP_PASSTHROUGH, "PASSTHROUGH"}, {fuse.CAP_EXPLICIT_INVAL_DATA, "EXPLICIT_INVAL_DATA"}, {fuse.CAP_ALLOW_IDMAP, "ALLOW_IDMAP"},
}

// flagNames prints INIT flags by name, those it has no name for as a number.
func flagNames(f uint64) string {
	var out []string
	for _, n := range capNames {
		if f&n.bit != 0 {
			out = append(out, n.name)
			f &^= n.bit
		}
	}
	if f != 0 {
		out = append(out, fmt.Sprintf("%#x", f))
	}
	return strings.Join(out, " ")
}

// Config of a mount.
type Config struct {
	Client     *client.Client
	Mountpoint string
	Options    []string // as after -o
	Log        zerolog.Logger
	Wrong      wrong.Set // seeded bugs; the mount's source then names them
	Debug      bool      // go-fuse's log of every request
	Overmount  bool      // the mountpoint may hold another file system

	Succession *Succession // nil: the mount ends with this process
}

// Server is a mounted file system.
type Server struct {
	point   mountpoint
	dev     *device
	fs      *fileSystem
	log     zerolog.Logger
	done    chan struct{}
	once    sync.Once
	granted uint64
	guard   *guard.Guard // nil: there is none
	grows   atomic.Bool  // notifier.Size works

	succession *Succession
}

// Mount mounts and serves until Unmount, or until somebody else unmounts.
func Mount(ctx context.Context, cfg Config) (*Server, error) {
	s, o, err := newServer(cfg)
	if err != nil {
		return nil, err
	}
	fd, err := mount(s.point.dir, o, cfg.Overmount)
	if err != nil {
		return nil, err
	}
	if err := s.point.identify(); err != nil {
		return nil, errors.Join(err, unix.Close(fd), unmount(s.point.dir, true))
	}
	if s.guard, err = guard.StartFor(s.point.dir, s.point.dev); err != nil {
		cfg.Log.Warn().Err(err).Msg("the mount has no guard: should this process be killed and hang in the kernel, then `capstan umount --force` ends the mount")
	}
	var offered uint64
	if s.dev, offered, err = newDevice(fd, s.fs.served(), deviceOptions(cfg, o), cfg.Log, s.abortFailed); err != nil {
		err = errors.Join(err, s.point.unmount(true))
		s.guard.End()
		return nil, fmt.Errorf("fuse: %s: %w", s.point.dir, err)
	}
	if miss := uint64(wantCaps) &^ offered; miss != 0 {
		cfg.Log.Info().Str("missing", flagNames(miss)).Msg("this kernel does not offer everything; going without")
		if miss&needCaps != 0 {
			cleanup := s.dev.file.Close()
			cleanup = errors.Join(cleanup, s.point.unmount(true))
			s.guard.End()
			return nil, errors.Join(fmt.Errorf("fuse: this kernel lacks %s, without which two mounts would not stay coherent", flagNames(miss&needCaps)), cleanup)
		}
	}
	if s.succession != nil {
		s.dev.slots = &s.succession.State.Requests
		cfg.Client.Persist(s.succession.State)
	}
	plain := s.attach(o)
	err = s.attachInotify(cfg, o)
	go s.serve()
	if err != nil {
		s.abortFailed()
		return nil, err
	}
	s.warmPoll(plain)
	if s.fs.places.top == innerRootNode {
		if err := exposeInnerRoot(s.point.dir); err != nil {
			s.abortFailed()
			return nil, err
		}
	}
	if err := s.fs.own.cacheBackDoor(); err != nil {
		cfg.Log.Debug().Err(err).Msg("the mount process cannot reach its own files")
	}
	if err := s.startInotify(); err != nil {
		s.abortFailed()
		return nil, err
	}
	if !s.grows.Load() {
		cfg.Log.Warn().Msg("this kernel cannot be told that a file has grown: it gets no pages to keep")
	}
	if s.succession != nil && s.guard != nil {
		state := s.succession.State
		copy(state.Init[:], s.dev.init)
		state.Dev, state.Grows = s.guard.Dev, s.grows.Load()
		s.armGuard()
	}
	return s, nil
}

func newServer(cfg Config) (*Server, options, error) {
	o, err := parseOptions(cfg.Options)
	if err != nil {
		return nil, o, err
	}
	if cfg.Wrong != 0 {
		o.fsname = "WRONG:" + strings.ReplaceAll(cfg.Wrong.String(), ",", "+")
	}
	if o.idmap && (os.Geteuid() != 0 || cfg.Client.SquashesRoot()) {
		return nil, o, errors.New("mount option idmap needs root, and a key that does not squash root")
	}
	if o.inotify && os.Geteuid() != 0 {
		return nil, o, errors.New("mount option inotify needs root")
	}
	dir, err := filepath.Abs(cfg.Mountpoint)
	if err != nil {
		return nil, o, err
	}
	s := &Server{point: mountpoint{dir: dir}, log: cfg.Log, done: make(chan struct{}), succession: cfg.Succession}
	s.fs = newFileSystem(cfg.Client, o, cfg.Log)
	cfg.Client.SetAsync(o.flags&(unix.MS_DIRSYNC|unix.MS_SYNCHRONOUS) == 0)
	s.fs.seedBugs(cfg.Wrong)
	s.fs.own.fs, s.fs.own.mountpoint = s.fs, &s.point
	if s.succession != nil {
		s.fs.persist(s.succession.State)
		s.succession.State.Messages.Keep(s.succession.Restart)
	}
	return s, o, nil
}

func deviceOptions(cfg Config, o options) *fuse.MountOptions {
	return &fuse.MountOptions{
		MaxBackground:        backgroundFor(cfg.Client),
		MaxWrite:             maxWrite,
		MaxReadAhead:         maxWrite,
		EnableLocks:          true,
		EnableAcl:            true,
		IDMappedMount:        o.idmap,
		DisableSplice:        true,
		ExtraCapabilities:    wantCaps | capSyncfs | fuse.CAP_HANDLE_KILLPRIV, // or a kernel without V2 writes back a mode from its cache
		DisabledCapabilities: fuse.CAP_WRITEBACK_CACHE | fuse.CAP_NO_OPEN_SUPPORT | fuse.CAP_PASSTHROUGH | fuse.CAP_FILE_OPS,
		Debug:                cfg.Debug,
		Logger:               log.New(logWriter{cfg.Log}, "", 0),
		FsName:               o.fsname,
		Name:                 "capstan",
	}
}

func (s *Server) abortFailed() {
	if err := s.Abort(); err != nil {
		s.log.Error().Err(err).Msg("cannot abort the failed mount")
	}
}

// attach connects the device, the file system and the client.
func (s *Server) attach(o options) *notifier {
	s.fs.dev, s.fs.batches.device = s.dev, s.point.dev
	s.fs.hold = hold.Start(unmounting{s.fs}, s.point.dev, s.log)
	s.dev.hold = s.fs.hold
	if o.idmap && s.dev.protocol.flags&fuse.CAP_ALLOW_IDMAP != 0 {
		s.fs.idmap = newIdmap(s.fs, s.point.dev)
	} else if o.idmap {
		s.log.Info().Msg("idmapped mounts of this mount need Linux 6.12")
	}
	s.fs.aliases = newAliases(s.dev.protocol, o)
	if o.onePass {
		s.fs.onePass = &onePass{drop: s.dev.dropName, log: s.log}
	}
	s.dev.arrivals.fhs = &s.fs.fhs
	s.fs.c.SetCloseDrain(s.fs.drainAllReleases)
	s.granted = s.dev.protocol.flags &^ fuse.CAP_WRITEBACK_CACHE // offered, never taken
	plain := notifier{dev: s.dev, places: &s.fs.places, aliases: s.fs.aliases, grows: &s.grows, own: &s.fs.own, policy: cachePolicy(s.dev.protocol, o)}
	plain.backgroundLimit = &backgroundLimit{point: &s.point, usual: int(s.dev.background), log: s.log}
	var names client.Notifier = &plain // names are asked for each time
	blind := thread.Watchable()
	watching := watcher{plain, !o.noBoost}
	if s.fs.watches = blind == nil; s.fs.watches {
		names, s.fs.fhs.creators.watcher = &watching, &watching
	}
	if s.granted&fuse.CAP_HAS_EXPIRE_ONLY != 0 && o.names != never {
		if blind != nil {
			s.log.Info().Err(blind).Msg("the kernel is not trusted with names: it asks for each of them each time")
		} else {
			names = &namer{watching, &s.fs.own, o.names == wheneverOK}
		}
	}
	s.fs.drops.expires = s.granted&fuse.CAP_HAS_EXPIRE_ONLY != 0
	s.fs.mounted.watch(mountpoint{resolve(s.point.dir), s.point.dev}, o.flags, s.log)
	s.fs.c.SetNotifier(names)
	return &plain
}

func (s *Server) serve() {
	s.dev.serve()
	s.fs.mounted.close()
	s.fs.c.SetNotifier(nil)
	s.guard.End()
	close(s.done)
}

// warmPoll makes the kernel learn that there is no POLL here before the Go runtime of this
// very process polls a file of the mount: that could take the last thread that serves it. It also tries
// notifier.Size.
func (s *Server) warmPoll(n *notifier) {
	fd, err := unix.Open(filepath.Join(s.point.dir, ".go-fuse-epoll-hack"), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	const size = 3
	n.Size(wire.Ino(^uint64(0)), size) // go-fuse's number of this file
	var x unix.Statx_t
	if unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_SIZE, &x) == nil { // it does not ask
		s.grows.Store(x.Size == size)
	}
	unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN | unix.POLLOUT}}, 0)
	unix.Close(fd)
}

// Abort ends the connection: whoever waits for an answer gets ENOTCONN. The last resort of a
// process that must end while somebody uses its mount.
func (s *Server) Abort() error {
	if s.dev != nil && !s.dev.connected() {
		return nil
	}
	root, err := s.point.open()
	if err == nil {
		defer func() { _ = unix.Close(root) }() // nothing is written through it
		// As root; else only where fusectl is mounted.
		err = unix.Unmount(fmt.Sprintf("/proc/self/fd/%d", root), unix.MNT_FORCE|unix.MNT_DETACH)
	}
	if err != nil && guard.AbortDevice(s.point.dev) == nil {
		return nil
	}
	return err
}

// Negotiated names the features of the kernel that are in use.
func (s *Server) Negotiated() string {
	return flagNames(s.granted & (wantCaps | fuse.CAP_WRITEBACK_CACHE))
}

// Upcalls counts what kernels have asked of this process's mounts, forgets and releases aside.
func Upcalls() (n uint64) {
	for i := range opCounts {
		n += opCounts[i].Load()
	}
	return n
}

// Mountpoint is where it is mounted.
func (s *Server) Mountpoint() string { return s.point.dir }

// Wait returns when the file system is unmounted, by whomever.
func (s *Server) Wait() { <-s.done }

// Done is closed then.
func (s *Server) Done() <-chan struct{} { return s.done }

// Unmount unmounts; a busy mount is an error and stays. ErrDetached means that it is not at its
// mountpoint any more.
func (s *Server) Unmount() error {
	select {
	case <-s.done:
		return nil
	default:
	}
	if s.dev.connected() {
		defer s.dev.inotify.pause()()
		resume := s.fs.hold.Suspend()
		if err := s.point.unmount(false); err != nil {
			resume()
			return err
		}
	}
	<-s.done
	return nil
}

// Detach unmounts at once from the tree; what is open goes on until it is closed.
func (s *Server) Detach() error {
	if !s.dev.connected() {
		return ErrDetached // its device number may be another mount's by now
	}
	return s.point.unmount(true)
}

type logWriter struct{ log zerolog.Logger }

func (w logWriter) Write(b []byte) (int, error) {
	w.log.Debug().Str("from", "go-fuse").Msg(strings.TrimSpace(string(b)))
	return len(b), nil
}
