package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/exits"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/base/supervise"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/shell/monlist"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const followEvery = 250 * time.Millisecond

// Options are the flags of `capstan server`.
type Options struct {
	Dir        string
	OSDs       []string // to add
	OSDDBs     []string // DEVICE=DIRECTORY
	ForgetOSDs []string
	Settings   conf.Overrides
	SecretFrom secret.Source // to remember

	KubeletFile string // in a pod: any file on kubelet's disk
}

// server runs the daemons of one host as child processes.
type server struct {
	env     *connect.Env
	program string
	sized   bool     // osd_size is set
	flags   []string // of this process, for every daemon

	mdsAllowed bool // by the monitors' record of this server; used by run alone

	kubeletFile string

	endRun      context.CancelCauseFunc // of the present run
	forkSettled atomic.Bool             // the monitor may set its stale store aside

	stateMu sync.Mutex
	state   *state

	childMu  sync.Mutex
	children map[string][]*supervise.Child // by role
	mdsCount atomic.Int32                  // for the metrics, which must not wait for childMu
}

// Serve runs this host's daemons until ctx ends.
func Serve(ctx context.Context, o Options) error {
	setup := Setup{Dir: o.Dir, SecretFrom: o.SecretFrom}
	if !hasRun(o.Dir) && (!exists(filepath.Join(o.Dir, stateName)) || !exists(setup.ConfPath())) {
		return fmt.Errorf("%s is not a server's directory: first run `capstan init`, or `capstan join` without --client", o.Dir)
	}
	return setup.locked(func() error {
		if err := setup.openHost(ctx); err != nil {
			return err
		}
		s, err := openServer(setup.Dir, o)
		if err != nil {
			return err
		}
		defer s.forwardHangups()()
		exporter := s.serveMetrics(ctx)
		err = s.runUntilStopped(ctx)
		retired := errors.Is(err, errRetired)
		if retired {
			s.env.Log.Info().Msg("this server is retired, and stops")
			err = nil
		} else if ctx.Err() != nil {
			err = nil
		}
		// An MDS needs the OSDs to stop cleanly, and both need a monitor.
		err = errors.Join(err, exporter.Close(), s.stop("mds"), s.stop("osd"), s.stop("mon"))
		if retired {
			err = errors.Join(err, s.destroyAllKeys())
		}
		return err
	})
}

func openServer(dir string, o Options) (*server, error) {
	st, err := loadState(dir)
	if err != nil {
		return nil, err
	}
	c, err := conf.Load(st.file(confName))
	if err == nil {
		err = c.ApplyEnvironment(os.Getenv)
	}
	if err == nil {
		err = o.Settings.Apply(c)
	}
	if err != nil {
		return nil, err
	}
	log, err := connect.Logger(c.LogLevel, os.Stderr)
	if err != nil {
		return nil, err
	}
	s := &server{state: st, kubeletFile: o.KubeletFile, children: map[string][]*supervise.Child{}}
	if o.Settings.Given("log_level") {
		s.flags = []string{"--log-level", c.LogLevel}
	}
	if s.sized, err = conf.Defines(c.Path, "osd_size"); err != nil {
		return nil, err
	}
	if o.Settings.Given("osd_size") { // or a start without the flag would enlarge the OSDs for good
		s.sized, err = true, c.Update("osd_size")
		if err != nil {
			return nil, err
		}
	}
	if s.program, err = os.Executable(); err != nil {
		return nil, err
	}
	if s.env, err = connect.DaemonEnv(c, log); err != nil {
		return nil, err
	}
	return s, s.chooseDisks(o)
}

func (s *server) chooseDisks(o Options) error {
	st := s.state
	for _, path := range o.ForgetOSDs {
		if err := st.forgetDisk(path); errors.Is(err, errNoDisk) { // such as a flag left from the last start
			s.env.Log.Warn().Err(err).Msg("nothing to forget")
		} else if err != nil {
			return err
		}
	}
	switch err := st.addDisks(o.OSDs, s.env.Conf.Cluster); {
	case err != nil && len(st.Disks) == 0:
		return err
	case err != nil:
		s.env.Log.Error().Err(err).Msg("continuing with the other disks")
	case st.Disks == nil: // not if they were all forgotten
		st.Disks = []*disk{{Disk: unnumbered()}}
	}
	if err := st.placeDatabases(o.OSDDBs); err != nil {
		return err
	}
	return st.save()
}

// runUntilStopped starts all daemons anew after they have run in a second cluster.
func (s *server) runUntilStopped(ctx context.Context) error {
	for {
		running, end := context.WithCancelCause(ctx)
		s.endRun = end
		err := s.run(running)
		end(nil)
		if !errors.Is(context.Cause(running), errForked) {
			return err
		}
		s.env.Log.Warn().Err(errForked).Msg("starting all daemons anew")
		if err := s.killForked(); err != nil {
			return err
		}
	}
}

func (s *server) run(ctx context.Context) error {
	if !s.awaitAddress(ctx) {
		return nil
	}
	if err := s.settleFork(ctx); err != nil {
		return err
	}
	go s.watchFork(ctx, s.endRun) // not waited for: a failed disk may hang
	if s.state.Monitor {
		s.start("mon", "monitor", s.monCommand)
	}
	mons, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer mons.Close()
	if !s.awaitVerdict(ctx) {
		return nil
	}
	s.env.Log.Info().Str("server", s.state.Name).Int("osds", len(s.state.Disks)).Msg("registered")
	for _, d := range s.state.Disks {
		s.start("osd", "OSD on "+cmp.Or(d.Path, s.state.dir), func(ctx context.Context) ([]string, error) {
			argv, err := s.osdCommand(ctx, d)
			if err != nil && ctx.Err() == nil {
				s.reportUnusable(d, err)
			}
			return argv, err
		})
	}
	watching, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	go s.watchForgotten(watching, mons) // not waited for: a failed disk may hang
	var followed *clustermap.MonMap
	for wait := time.Duration(0); sleep(ctx, wait); {
		wait = followEvery
		if err := s.scaleMDS(s.wantedMDS(mons)); err != nil {
			s.env.Log.Error().Err(err).Msg("cannot stop the surplus MDS daemons")
		}
		if m := mons.MonMap(); m == followed {
			continue
		} else if err := s.confirmRemoval(ctx, m); err != nil {
			s.env.Log.Warn().Err(err).Msg("keeping this server's monitor, although a map leaves it out")
			wait = 2 * time.Second
		} else if err := errors.Join(s.follow(m), s.obey(ctx, mons)); errors.Is(err, errRetired) {
			return err
		} else if err != nil {
			s.env.Log.Error().Err(err).Msg("cannot follow a change of the monitors")
			wait = 10 * time.Second
		} else {
			followed = m
		}
	}
	return nil
}

// connect registers the server, however long the monitors take to form a quorum.
func (s *server) connect(ctx context.Context) (mons *monc.Client, err error) {
	for {
		if err = s.state.register(ctx, s.env, true); err == nil {
			mons, err = s.env.DialMonitors(ctx)
		}
		if errors.Is(err, msgr.ErrDenied) {
			return nil, fmt.Errorf("%w: if server %s was removed from the cluster, join again with a new directory", err, s.state.Name)
		}
		var refused *mon.Refused
		if err == nil || errors.As(err, &refused) || msgr.AuthFailed(err) || !sleep(ctx, time.Second) {
			return mons, err
		}
		s.env.Log.Warn().Err(err).Msg("waiting for the monitors")
	}
}

// follow starts or stops this server's monitor as the map says. It also keeps mon_addrs current,
// so that a copy of the configuration works while this server is down.
func (s *server) follow(m *clustermap.MonMap) error {
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	if _, wanted := m.ByName(s.state.Name); wanted != s.state.Monitor {
		s.state.Monitor = wanted
		if err := s.state.save(); err != nil {
			s.state.Monitor = !wanted
			return err
		}
		if wanted {
			s.start("mon", "monitor", s.monCommand)
		} else if err := s.stop("mon"); err != nil {
			return err
		}
	}
	c, err := conf.Load(s.env.Conf.Path)
	if err != nil || slices.Equal(c.MonAddrs, monlist.AddrsOf(m.Mons)) {
		return err
	}
	c.MonAddrs = monlist.AddrsOf(m.Mons)
	return c.Update("mon_addrs")
}

func (s *server) start(role, name string, command supervise.Command) {
	s.childMu.Lock()
	defer s.childMu.Unlock()
	s.children[role] = append(s.children[role], supervise.Start(name, command, s.reportExit, s.env.Log))
}

func (s *server) reportExit(argv []string) {
	if err := exits.Report(s.env, argv[slices.Index(argv, "--data")+1]); err != nil {
		s.env.Log.Warn().Err(err).Msg("the monitors will wait for the daemon's leases")
	}
}

// reportUnusable tells the monitors why no OSD is started on a disk.
func (s *server) reportUnusable(d *disk, cause error) {
	s.stateMu.Lock()
	note := wire.OSDNote{ID: d.OSD, Host: s.state.Name, Device: d.Path, Reason: cause.Error()}
	s.stateMu.Unlock()
	if note.ID != wire.NoOSD {
		exits.Note(s.env, &note)
	}
}

func (s *server) stop(role string) error {
	s.childMu.Lock()
	defer s.childMu.Unlock()
	defer delete(s.children, role)
	return supervise.Stop(s.children[role]...)
}

// forwardHangups passes SIGHUP on to the daemons, which reopen their logs.
func (s *server) forwardHangups() (stop func()) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	go func() {
		for sig := range hangups {
			s.childMu.Lock()
			for _, c := range slices.Concat(s.children["mon"], s.children["osd"], s.children["mds"]) {
				if err := c.Signal(sig); err != nil {
					s.env.Log.Error().Err(err).Msg("cannot forward SIGHUP")
				}
			}
			s.childMu.Unlock()
		}
	}()
	return func() {
		signal.Stop(hangups)
		close(hangups)
	}
}

// sleep is false if ctx ended first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
