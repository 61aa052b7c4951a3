package lockcert

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// agent acts for the coordinator on one target: it runs the workers, and makes and removes their
// directories. For a local target it is part of the coordinator's process.
type agent struct {
	argv []string // of a worker
	emit func(answer)

	mu      sync.Mutex
	procs   map[int]*process
	adopted string
	closed  bool
}

func newAgent(argv []string, emit func(answer)) *agent {
	return &agent{argv: argv, emit: emit, procs: map[int]*process{}}
}

// handle begins an order and does not wait, so a call that hangs holds up no other.
func (a *agent) handle(o order) {
	switch o.Action {
	case keepAlive:
	case forward:
		if o.Delay > 0 {
			o.Request.At = now() + int64(o.Delay)
		}
		if p := a.process(o.Worker); p != nil { // else its end has been reported
			p.send(o.Request)
		}
	default:
		go func() {
			ans, err := a.perform(o)
			ans.ID = o.ID
			if err != nil {
				ans.Err = err.Error()
			}
			a.emit(ans)
		}()
	}
}

func (a *agent) process(id int) *process {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.procs[id]
}

func (a *agent) perform(o order) (ans answer, err error) {
	switch o.Action {
	case describe:
		ans.Info = hostInfo{UID: os.Geteuid(), Unix: time.Now().Unix(), PIDSpace: pidSpace()}
	case startWorker:
		ans.PID, err = a.start(o.Worker, o.Setup)
	case killWorker, endWorker, signalThread, isInLockCall:
		return a.control(o)
	case makeDir:
		err = os.Mkdir(o.Path, 0o755)
	case adoptDir:
		a.mu.Lock()
		defer a.mu.Unlock()
		a.adopted = o.Path
	case removeDir:
		err = os.RemoveAll(o.Path)
	case writeFile:
		err = os.WriteFile(o.Path, []byte(o.Data), 0o644)
	case readFile:
		var data []byte
		data, err = os.ReadFile(o.Path)
		ans.Data = string(data)
	case openForWriting:
		var f *os.File
		if f, err = os.OpenFile(o.Path, os.O_RDWR, 0); err == nil {
			err = f.Close()
		}
	case isNoatime:
		var fs unix.Statfs_t
		err = os.NewSyscallError("statfs", unix.Statfs(o.Path, &fs))
		ans.Yes = fs.Flags&unix.ST_NOATIME != 0
	default:
		err = fmt.Errorf("unknown action %d", o.Action)
	}
	return ans, err
}

func (a *agent) start(id int, su setup) (pid int, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return 0, errors.New("the agent is ending")
	}
	p, err := startProcess(a.argv, su, func(r *reply) { a.emit(answer{Worker: id, Reply: r}) }, func(why string) {
		a.mu.Lock()
		delete(a.procs, id)
		a.mu.Unlock()
		a.emit(answer{Worker: id, Err: why})
	})
	if err != nil {
		return 0, err
	}
	a.procs[id] = p
	return p.cmd.Process.Pid, nil
}

func (a *agent) control(o order) (ans answer, err error) {
	p := a.process(o.Worker)
	if p == nil {
		return ans, errors.New("a worker has ended unexpectedly")
	}
	switch o.Action {
	case killWorker:
		p.kill()
		p.reap()
	case endWorker: // with whatever it has open
		err = p.in.Close()
		p.reap()
	case signalThread:
		err = os.NewSyscallError("tgkill", unix.Tgkill(p.cmd.Process.Pid, o.TID, o.Signal))
	default:
		ans.Yes = p.inLockCall(o.TID)
	}
	return ans, err
}

// removeTries is how often the run's directory is removed, a quarter of a second apart. Workers on
// other hosts may still be using it.
const removeTries = 12

// close kills the workers and removes the run's directory.
func (a *agent) close() (err error) {
	a.mu.Lock()
	procs, dir := maps.Clone(a.procs), a.adopted
	a.closed = true
	a.mu.Unlock()
	var wg sync.WaitGroup
	for _, p := range procs {
		p.kill()
		wg.Go(p.reap)
	}
	wg.Wait()
	for range removeTries {
		if err = os.RemoveAll(dir); err == nil || errors.Is(err, os.ErrPermission) { // nil also for ""
			break
		}
		time.Sleep(250 * time.Millisecond)
	}
	return err
}

// pidSpace names this kernel and process id namespace. Without /proc, it is this process's alone.
var pidSpace = sync.OnceValue(func() string {
	boot, bootErr := os.ReadFile("/proc/sys/kernel/random/boot_id")
	ns, nsErr := os.Readlink("/proc/self/ns/pid")
	if bootErr != nil || nsErr != nil {
		return rand.Text()
	}
	return string(boot) + ns
})
