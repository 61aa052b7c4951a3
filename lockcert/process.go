package lockcert

import (
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxQueued bounds the unread requests of a worker, which has a few at most.
	maxQueued = 64
	// reapTime is how long a process in an uninterruptible call is waited for.
	reapTime = 10 * time.Second
)

// process is an agent's end of one worker.
type process struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	queue  chan request
	exited chan struct{}
}

// startProcess starts a worker. It passes each reply on, and at last why the worker ended.
func startProcess(argv []string, su setup, replied func(*reply), ended func(why string)) (*process, error) {
	arg, err := json.Marshal(su)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(argv[0], append(slices.Clone(argv[1:]), string(arg))...)
	// Go's own preemption signal would restart a waiting lock call, which on some file
	// systems then queues again at the tail.
	cmd.Env = append(os.Environ(), "GODEBUG=asyncpreemptoff=1")
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // ^C ends the agent, and through it the workers
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start a worker: %w", err)
	}
	p := &process{cmd: cmd, in: in, queue: make(chan request, maxQueued), exited: make(chan struct{})}
	go p.feed()
	go func() {
		for dec := gob.NewDecoder(out); ; {
			r := new(reply)
			if err := dec.Decode(r); err != nil {
				if !errors.Is(err, io.EOF) {
					p.kill()
				}
				break
			}
			replied(r)
		}
		why := "exit status 0"
		if err := cmd.Wait(); err != nil {
			why = err.Error()
		}
		close(p.exited)
		ended(why)
	}()
	return p, nil
}

func (p *process) feed() {
	for enc := gob.NewEncoder(p.in); ; {
		select {
		case rq := <-p.queue:
			if enc.Encode(rq) != nil {
				return // it has ended, which its reader reports
			}
		case <-p.exited:
			return
		}
	}
}

func (p *process) send(rq request) {
	select {
	case p.queue <- rq:
	default:
		p.kill()
	}
}

// kill ends the process at once, as kill -9 does.
func (p *process) kill() { _ = p.cmd.Process.Kill() } // it fails only for one that has ended

// reap waits until the kernel has let go of the process's files.
func (p *process) reap() {
	select {
	case <-p.exited:
	case <-time.After(reapTime):
	}
}

// inLockCall reports whether a thread sits in a lock call, as far as /proc tells.
func (p *process) inLockCall(tid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/syscall", p.cmd.Process.Pid, tid))
	if err != nil {
		return true // not told; the grace that follows has to do
	}
	nr, _, _ := strings.Cut(string(b), " ")
	return nr == strconv.Itoa(unix.SYS_FCNTL) || nr == strconv.Itoa(unix.SYS_FLOCK)
}
