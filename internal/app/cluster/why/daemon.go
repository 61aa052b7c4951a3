package why

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/cluster/advice"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
)

// monitors says whether they have a leader, and if not, which of them are missing.
func (s *snapshot) monitors() []*Link {
	if s.monErr == nil {
		l := &Link{At: "the monitors", What: "answer this host: the message is in transit, or its sender cannot reach their leader"}
		for _, name := range slices.Sorted(maps.Keys(s.mons)) {
			if "mon."+s.mons[name].Leader == name {
				l.What += " " + s.at(name)
			}
		}
		return []*Link{l}
	}
	l := &Link{At: "the monitors", What: s.monErr.Error()}
	for _, name := range slices.Sorted(maps.Keys(s.mons)) {
		l.On = append(l.On, s.monitor(name))
	}
	return []*Link{l}
}

func (s *snapshot) monitor(name string) *Link {
	switch m := s.mons[name]; {
	case m.err != nil:
		return s.daemon(name)
	case m.Leader == "":
		return &Link{At: s.at(name), What: "runs, but knows no leader"}
	default:
		return &Link{At: s.at(name), What: "follows mon." + strings.TrimPrefix(m.Leader, "mon.")}
	}
}

// at names a daemon with its address, and an OSD also with its host.
func (s *snapshot) at(name string) string {
	text := name
	if host := s.hosts[name]; host != "" {
		text += " on " + host
	}
	if addr := s.addrs[name]; addr != "" && !strings.HasSuffix(name, addr) {
		text += " at " + addr
	}
	return text
}

// daemon explains why a daemon is down or does not answer. It returns nil for one that works.
func (s *snapshot) daemon(name string) *Link {
	l := &Link{At: s.at(name), Do: advice.BeforeAnyStart(s.om) + "start it: " + s.launcher.Start(name)}
	pid, alive := s.devProcess(name)
	switch err := s.silent[name]; {
	case pid != 0 && !alive:
		l.What, l.Do = fmt.Sprintf("does not run (its process %d has ended)", pid), l.Do+"; its log says why it ended"
	case s.down[name] && s.keptDown[name] != "":
		l.What = "is down, because " + s.keptDown[name]
		l.Do = "repair that; the OSD returns by itself"
	case s.down[name] && s.ends[name] != "":
		l.What = "is down: " + s.ends[name]
	case s.down[name]:
		l.What = "is down"
	case err != nil:
		l.What, l.Do = "does not answer: "+shortError(name, err), "check its host, its network and its log; if it has ended, "+l.Do
	default:
		return nil
	}
	if alive {
		l.On = s.stopped(pid)
	}
	return l
}

// trouble is daemon as the rest of a chain.
func (s *snapshot) trouble(name string) []*Link {
	if l := s.daemon(name); l != nil {
		return []*Link{l}
	}
	return nil
}

// shortError leaves out the daemon's name and address, which its link has.
func shortError(name string, err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		return "timed out"
	}
	return strings.TrimPrefix(err.Error(), name+": ")
}

// devProcess finds the process of a daemon that `dev up` started here. It returns 0 for any other.
func (s *snapshot) devProcess(name string) (pid int, alive bool) {
	if s.admin.Sockets[name] == "" {
		return 0, false
	}
	p, err := proc.Load(filepath.Join(s.admin.Dir, "run", name+".json"))
	if err != nil {
		return 0, false
	}
	return p.PID, p.Alive()
}

// stopped reports a process that is stopped, gone or in uninterruptible sleep.
func (s *snapshot) stopped(pid int) []*Link {
	switch st := procState(pid); st {
	case "T", "t":
		return []*Link{{At: fmt.Sprintf("process %d", pid), What: comm(pid) + " is stopped (SIGSTOP or a debugger)", Do: fmt.Sprintf("kill -CONT %d", pid)}}
	case "":
		return []*Link{{At: fmt.Sprintf("process %d", pid), What: "has ended"}}
	case "D":
		return []*Link{{At: fmt.Sprintf("process %d", pid), What: comm(pid) + " hangs in the kernel (state D)"}}
	}
	return nil
}

// processState explains why a mount's process does not answer.
func (s *snapshot) processState(pid int) []*Link {
	if pid == 0 {
		return []*Link{{At: "its process", What: "is not known: no rank has a session of it", Do: "if it has died, unmount with `capstan umount` and mount again"}}
	}
	if l := s.stopped(pid); l != nil {
		return l
	}
	return []*Link{{At: fmt.Sprintf("process %d", pid), What: comm(pid) + " runs, but does not answer on its control socket"}}
}

// procState is the letter of /proc/PID/stat: R, S, D, T, …; "": no such process.
func procState(pid int) string {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ""
	}
	if i := strings.LastIndexByte(string(b), ')'); i >= 0 && i+2 < len(b) {
		return string(b[i+2 : i+3])
	}
	return ""
}

func comm(pid int) string {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if err != nil {
		return "(ended)"
	}
	return strings.TrimSpace(string(b))
}
