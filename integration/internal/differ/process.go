package differ

import (
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// Identity is a user. Its primary group has the same number.
type Identity struct {
	UID    int
	Groups []int
}

// Process makes the system calls of one user, one at a time. The paths of its steps start at the root
// directory, until a step "reset" names another.
type Process struct {
	cmd     *exec.Cmd
	pipe    *os.File
	steps   *gob.Encoder
	results *gob.Decoder
}

// StartProcess runs the calling program again, as a worker. It needs root.
func StartProcess(id Identity) (*Process, error) { return startProcess(id, nil) }

// startProcess runs the worker in a new user namespace, if that has ids.
func startProcess(id Identity, ids []syscall.SysProcIDMap) (*Process, error) {
	who, err := json.Marshal(id)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("/proc/self/exe")
	// A preemption signal would interrupt FUSE requests, which the local file system never sees.
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s", workerEnv, who), "GODEBUG=asyncpreemptoff=1")
	cmd.Stderr = os.Stderr
	if ids != nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids,
			GidMappingsEnableSetgroups: true, Credential: &syscall.Credential{}}
	}
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd.Stdout = w
	if err := errors.Join(cmd.Start(), w.Close()); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return &Process{cmd: cmd, pipe: r, steps: gob.NewEncoder(in), results: gob.NewDecoder(r)}, nil
}

func (p *Process) receive(limit time.Duration) (r Result, err error) {
	if err := p.pipe.SetReadDeadline(time.Now().Add(limit)); err != nil {
		return r, err
	}
	err = p.results.Decode(&r)
	r.ended = time.Now().UnixNano()
	return r, err
}

// Do executes a step. A failed system call is a Result. After limit, the error is
// os.ErrDeadlineExceeded.
func (p *Process) Do(s Step, limit time.Duration) (Result, error) {
	if err := p.steps.Encode(s); err != nil {
		return Result{}, err
	}
	return p.receive(limit)
}

// Stop kills the process, and ends a call of Do that waits for it.
func (p *Process) Stop() error {
	err := errors.Join(p.cmd.Process.Kill(), p.pipe.Close())
	// One that hangs on a mount dies only with the mount, and its status is known.
	go func() { _ = p.cmd.Wait() }()
	return err
}
