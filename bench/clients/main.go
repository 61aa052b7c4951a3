// Command clients measures what a create costs the MDS when many sessions create at once. It prints
// the MDS's CPU µs per create, in all and in user mode, and the creates per second.
// bench/clients.sh makes a table of that.
//
//	clients -conf FILE -mds PID [-clients 50] [-shared] [-creates 40000] [-read]
package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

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

func main() {
	path := flag.String("conf", "", "the configuration of an empty cluster with one rank")
	mds := flag.Int("mds", 0, "the pid of its MDS")
	clients := flag.Int("clients", 50, "sessions")
	shared := flag.Bool("shared", false, "create in one directory, not in one for each session")
	creates := flag.Int("creates", 40000, "creates of all sessions together")
	read := flag.Bool("read", false, "instead, read a cached file in each session twice a second, until killed")
	flag.Parse()
	debug.SetGCPercent(400) // the clients share the CPUs with the MDS
	cfg, err := conf.Load(*path)
	check(err)
	env, err := connect.NewEnv(cfg, zerolog.Nop())
	check(err)

	sessions := make([]session, *clients)
	each := func(atOnce int, f func(*session) error) {
		var g errgroup.Group
		g.SetLimit(atOnce)
		for i := range sessions {
			sessions[i].id = i
			g.Go(func() error { return f(&sessions[i]) })
		}
		check(g.Wait())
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
			check(err)
		}
	}
	each(32, func(s *session) error {
		e, err := s.Lookup(&client.Caller{}, s.Root(), dirName(s))
		s.dir = e.Ino
		return err
	})
	each(-1, func(s *session) error { return s.create(1) }) // revokes what the lookups granted

	if *read {
		each(-1, (*session).keepReading)
	}
	share := max(1, *creates / *clients)
	user0, system0 := cpu(*mds)
	began := time.Now()
	each(-1, func(s *session) error { return s.create(share) })
	took := time.Since(began)
	time.Sleep(settle)
	user, system := cpu(*mds)
	user, system = user-user0, system-system0
	n := float64(share * *clients)
	fmt.Printf("%.1f %.1f %.0f\n", (user+system)/n, user/n, n/took.Seconds())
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

// keepReading gives a session something to report to `capstan top`, and the MDS nothing else to do.
func (s *session) keepReading() error {
	k := &client.Caller{}
	_, f, err := s.Create(k, s.dir, fmt.Sprint("read", s.id), 0o644, 0, syscall.O_RDWR|syscall.O_CREAT)
	if err == nil {
		_, err = s.Write(k, f, []byte("x"), 0, client.WriteFlags{})
	}
	for ; err == nil; time.Sleep(500 * time.Millisecond) {
		_, err = s.Read(k, f, 1, 1) // at the end of the file, which needs no OSD
	}
	return err
}

// cpu returns the µs that a process has run in user and in system mode.
func cpu(pid int) (user, system float64) {
	const tickMicros = 10_000 // USER_HZ is 100
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	check(err)
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	_, err = fmt.Sscan(string(fields[11])+" "+string(fields[12]), &user, &system)
	check(err)
	return user * tickMicros, system * tickMicros
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "clients:", err)
		os.Exit(1)
	}
}
