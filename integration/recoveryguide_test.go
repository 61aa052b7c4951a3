package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// mirrorStandIn is systemctl for the packaged unit of a mirror, with shorter pauses. It passes other units on.
const mirrorStandIn = `#!/bin/bash
[[ "$*" = *capstan-mirror@home ]] || exec "$0-server" "$@"
set -e
case "$1" in
enable | start)
	. etc/default/capstan-mirror.home
	printf '%s\n' "SOURCE=$PWD$SOURCE" "TARGET=$PWD$TARGET" EVERY=300ms >mirror.job
	export COMMAND=$(sed -n 's|%i|./mirror.job|; s|^ExecStart=/usr/bin/||p' "$0-mirror.service")
	setsid bash -c 'trap "exit" TERM; while true; do eval "$COMMAND"; sleep 1; done' >>log 2>&1 &
	echo $! >mirror.pid
	;;
disable)
	kill -- -"$(<mirror.pid)"
	while grep -qs . "/proc/$(<mirror.pid)/cmdline"; do sleep 0.1; done
	;;
esac
`

// twoSites is two clusters of one server each.
type twoSites struct {
	*guideSite
	tokens map[string]string
}

func newTwoSites(t *testing.T) *twoSites {
	s := &twoSites{&guideSite{t: t, lan: harness.NewLAN(t), hosts: map[string]*harness.Node{}}, map[string]string{}}
	systemctl := filepath.Join(filepath.Dir(s.host("main").Dir), "systemctl")
	unit, err := os.ReadFile("../deploy/systemd/capstan-mirror@.service")
	must(t, errors.Join(err, os.WriteFile(systemctl+"-mirror.service", unit, 0o644),
		os.WriteFile(systemctl, []byte(mirrorStandIn), 0o755), os.WriteFile(systemctl+"-server", []byte(systemctlStandIn), 0o755)))
	for _, name := range []string{"main", "standby"} {
		h := s.host(name)
		s.tokens[name] = joinToken.FindString(h.Must("capstan init --advertise " + h.IP + serverDir))
		h.Must("mkdir mnt/main mnt/standby && systemctl start capstan")
		s.mountOwn(name)
	}
	return s
}

func (s *twoSites) mountOwn(name string) {
	awaitOutput(s.t, s.host(name), "capstan fs status", "active")
	s.host(name).Must("capstan mount mnt/" + name)
}

func (s *twoSites) home(name string) string {
	return filepath.Join(s.host(name).Dir, "mnt", name, "home")
}

func (s *twoSites) do(heading, tokenOf string) {
	s.token = s.tokens[tokenOf]
	s.follow(guidePage(s.t, "disaster-recovery.md").Section(heading))
}

// work writes and syncs files in a site's home. stop returns those that were acknowledged.
func (s *twoSites) work(site, prefix string, mayFail bool) (stop func() []string) {
	ctx, cancel := context.WithCancel(s.t.Context())
	ended := make(chan []string, 1)
	go func() {
		var names []string
		defer func() { ended <- names }()
		for i := 0; ctx.Err() == nil; i++ {
			name := fmt.Sprint("alice/", prefix, i)
			if err := writeRenamed(filepath.Join(s.home(site), name), contentOf(name)); err != nil {
				if !mayFail {
					s.t.Errorf("a user saw an error: %v", err)
				}
				return
			}
			names = append(names, name)
			time.Sleep(20 * time.Millisecond)
		}
	}()
	return func() []string {
		cancel()
		return <-ended
	}
}

func contentOf(name string) []byte { return bytes.Repeat([]byte(name), 2000) }

// writeRenamed saves a file as an editor does.
func writeRenamed(path string, data []byte) error {
	f, err := os.Create(path + "~")
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err := errors.Join(err, f.Sync(), f.Close(), os.Rename(path+"~", path)); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// lacking returns the files that a directory does not have whole.
func lacking(dir string, names []string) (missing []string) {
	for _, name := range names {
		if data, err := os.ReadFile(filepath.Join(dir, name)); err != nil || !bytes.Equal(data, contentOf(name)) {
			missing = append(missing, name)
		}
	}
	return missing
}

func TestDisasterRecoveryGuide(t *testing.T) {
	s := newTwoSites(t)
	main, standby := s.host("main"), s.host("standby")
	main.Must("mkdir -p mnt/main/home/alice && capstan quota set mnt/main/home --user 1001 --bytes 1GiB")
	stop := s.work("main", "before", true)
	s.do("Set up the mirror", "standby")
	testkit.Await(t, "several rounds", func() bool { return strings.Count(main.Log(), ": lag ") > 5 })
	unsent := []string{"alice/unsent"}
	main.Unplug()
	must(t, writeRenamed(filepath.Join(s.home("main"), unsent[0]), contentOf(unsent[0])))
	main.SwitchOff()
	before := append(stop(), unsent...)

	s.do("Switch to the second cluster", "")
	stop = s.work("standby", "during", false)
	main.Plug()
	main.Must("systemctl start capstan")
	s.mountOwn("main")
	main.Must("capstan mount --conf var/lib/capstan-standby/capstan.conf mnt/standby && systemctl start capstan-mirror@home")
	testkit.Await(t, "the old mirror's refusal", func() bool { return strings.Contains(main.Log(), "has been promoted") })
	s.do("When the first site returns", "main")
	testkit.Await(t, "rounds on the way back", func() bool { return strings.Count(standby.Log(), ": lag ") > 2 })
	during := stop()

	s.do("Move back", "")
	stop = s.work("main", "after", false)
	kept, err := filepath.Glob(s.home("main") + "/.snap/undone-by-switch-*_UTC")
	must(t, err)
	if len(kept) != 1 {
		t.Fatalf("the undone work is in %q", kept)
	}
	undone := lacking(s.home("main"), before)
	if lost := append(lacking(kept[0], undone), lacking(s.home("main"), during)...); len(lost) > 0 || len(undone) == len(before) {
		t.Errorf("%q are lost, and %d of %d files never reached the second site", lost, len(undone), len(before))
	}
	testkit.Await(t, "the first mirror resumes", func() bool { return len(lacking(s.home("standby"), []string{"alice/after0"})) == 0 })
	after := stop()
	testkit.Await(t, "it catches up", func() bool { return len(lacking(s.home("standby"), after)) == 0 })
	awaitOutput(t, standby, "capstan quota export mnt/standby/home", "user,1001,1073741824")
	t.Logf("files before, during and after the disaster: %d, %d, %d; %d were undone", len(before), len(during), len(after), len(undone))
}
