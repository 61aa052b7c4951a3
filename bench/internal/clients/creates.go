// Package clients measures what many sessions cost a rank.
package clients

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/bench/internal/rig"
	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/wire"
)

// session is one client with one request at a time. It never changes a directory asynchronously.
type session struct {
	*client.Client
	id      int
	dir     wire.Ino
	created int
}

// Creates prints the MDS's CPU µs per create, in all and in user mode, and the creates per second.
func Creates() {
	path := flag.String("conf", "", "the configuration of an empty cluster with one rank")
	mds := flag.Int("mds", 0, "the pid of its MDS")
	clients := rig.Count("clients", 50, "sessions")
	shared := flag.Bool("shared", false, "create in one directory, not in one for each session")
	creates := flag.Int("creates", 40000, "creates of all sessions together")
	rig.Parse()
	debug.SetGCPercent(400) // the clients share the CPUs with the MDS
	cfg, err := conf.Load(*path)
	rig.Must(err)
	env, err := connect.NewEnv(cfg, zerolog.Nop())
	rig.Must(err)

	sessions := make([]session, *clients)
	each := func(atOnce int, f func(*session) error) {
		var g errgroup.Group
		g.SetLimit(atOnce)
		for i := range sessions {
			sessions[i].id = i
			g.Go(func() error { return f(&sessions[i]) })
		}
		rig.Must(g.Wait())
	}
	each(32, func(s *session) (err error) {
		s.Client, _, err = mount.DialClient(context.Background(), env, "bench")
		return err
	})
	dirName := func(s *session) string {
		if *shared {
			return "shared"
		}
		return fmt.Sprint("private", s.id)
	}
	first := &sessions[0]
	for i := range sessions {
		if i == 0 || !*shared {
			mode := client.Make{Mode: syscall.S_IFDIR | 0o755}
			_, err := first.Mknod(&client.Caller{}, first.Root(), dirName(&sessions[i]), mode)
			rig.Must(err)
		}
	}
	each(32, func(s *session) error {
		e, err := s.Lookup(&client.Caller{}, s.Root(), dirName(s))
		s.dir = e.Ino
		return err
	})
	each(-1, func(s *session) error { return s.create(1) }) // revokes what the lookups granted

	share := max(1, *creates / *clients)
	user0, system0, err := rig.ProcessCPU(*mds)
	rig.Must(err)
	began := time.Now()
	each(-1, func(s *session) error { return s.create(share) })
	took := time.Since(began)
	time.Sleep(settle)
	user, system, err := rig.ProcessCPU(*mds)
	rig.Must(err)
	user, system = user-user0, system-system0
	n := float64(share * *clients)
	fmt.Printf("%.1f %.1f %.0f\n", (user+system).Seconds()*1e6/n, user.Seconds()*1e6/n, n/took.Seconds())
}

// settle lets the MDS do the work that follows a create, so that a fast run pays for it as a slow
// one does: the client stops wanting the file's caps, and a second later the file loses its loner.
const settle = 2500 * time.Millisecond

// create creates and closes n files.
func (s *session) create(n int) error {
	for range n {
		s.created++
		name := fmt.Sprintf("f%d.%d", s.id, s.created)
		_, f, err := s.Create(&client.Caller{}, s.dir, name, 0o644, 0, syscall.O_WRONLY|syscall.O_CREAT|syscall.O_EXCL)
		if err != nil {
			return fmt.Errorf("create %s: %w", name, err)
		}
		s.Release(f)
	}
	return nil
}

// Table runs Creates on a new cluster for each row.
func Table() {
	rows := flag.String("rows", "50:private 500:private 500:shared 2000:private 2000:shared", "sessions and their directories")
	creates := rig.Count("creates", 40000, "creates of all sessions together")
	w := rig.Setup()
	fmt.Println("| clients | directories | MDS CPU µs per create | ratio | of that in user mode | creates/s |")
	fmt.Println("|--:|---|--:|--:|--:|--:|")
	var first float64
	for _, row := range rig.List(*rows) {
		clients, dirs, _ := strings.Cut(row, ":")
		if dirs != "private" && dirs != "shared" {
			rig.Failf("row %q is not N:private or N:shared", row)
		}
		rig.Scope(func() {
			c := w.Up()
			v := rig.Numbers(`(\S+)`, rig.Run(rig.Self, "creates", "-conf", c.Conf, fmt.Sprint("-mds=", c.Pid("mds.a")),
				"-clients", clients, fmt.Sprint("-shared=", dirs == "shared"), fmt.Sprint("-creates=", *creates)))
			first = cmp.Or(first, v[0])
			fmt.Printf("| %s | %s | %.1f | %.2f | %.1f | %.0f |\n", clients, dirs, v[0], v[0]/first, v[1], v[2])
		})
	}
}
