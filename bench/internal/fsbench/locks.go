package fsbench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// Two processes, one on each mount, chase each other around a ring of locks: each takes the next
// lock before it releases its own. Shared memory counts the holders, and a second is a violation.

const (
	lockWorkerVerb = "lock-worker"
	ringSize       = 3
	holdersFD      = 3 // the first of exec.Cmd.ExtraFiles
)

type lockJob struct {
	Kind  string // flock or fcntl
	Files [ringSize]string
	Span  time.Duration
}

type lockReport struct {
	Latencies  []time.Duration
	Violations int
}

func (b *bench) pingPong(kind string) (res result, err error) {
	job := lockJob{Kind: kind, Span: min(b.limit, 5*time.Second)}
	jobs := [2]lockJob{job, job}
	for i := range ringSize {
		file, err := b.share(fmt.Sprint(kind, i), touch)
		if err != nil {
			return res, err
		}
		jobs[0].Files[i], jobs[1].Files[i] = file[0], file[1]
	}
	fd, err := unix.MemfdCreate("holders", unix.MFD_CLOEXEC)
	if err != nil {
		return res, err
	}
	holders := os.NewFile(uintptr(fd), "holders")
	defer func() { err = errors.Join(err, holders.Close()) }()
	if err := holders.Truncate(int64(os.Getpagesize())); err != nil {
		return res, err
	}
	return b.measure(2, func(w *worker) error {
		report, err := jobs[w.id].spawn(holders)
		w.latencies, w.violations = report.Latencies, report.Violations
		return err
	})
}

// spawn runs the job in a process of its own, because fcntl locks belong to processes.
func (j lockJob) spawn(holders *os.File) (report lockReport, err error) {
	input, err := json.Marshal(j)
	if err != nil {
		return report, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), j.Span+2*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, rig.Self, "fsbench", lockWorkerVerb)
	cmd.Stdin, cmd.Stderr, cmd.ExtraFiles = bytes.NewReader(input), os.Stderr, []*os.File{holders}
	output, err := cmd.Output()
	if err != nil {
		return report, fmt.Errorf("lock worker: %w", errors.Join(err, ctx.Err()))
	}
	err = json.Unmarshal(output, &report)
	return report, err
}

// ring is a worker's view of the locks. Its exit releases the descriptors and the mapping.
type ring struct {
	kind    string
	fds     [ringSize]int
	holders *[ringSize]atomic.Int32
	report  lockReport
}

func lockWorker(in io.Reader, out io.Writer) error {
	runtime.LockOSThread()
	var job lockJob
	if err := json.NewDecoder(in).Decode(&job); err != nil {
		return err
	}
	page, err := unix.Mmap(holdersFD, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	r := ring{kind: job.Kind, holders: (*[ringSize]atomic.Int32)(unsafe.Pointer(&page[0]))}
	for i, path := range job.Files {
		if r.fds[i], err = open(path, unix.O_RDWR); err != nil {
			return err
		}
	}
	if err := r.circle(time.Now().Add(job.Span)); err != nil {
		return fmt.Errorf("%s: %w", job.Kind, err)
	}
	return json.NewEncoder(out).Encode(r.report)
}

func (r *ring) circle(until time.Time) error {
	held := 0
	if err := r.lock(held); err != nil {
		return err
	}
	for time.Now().Before(until) {
		next := (held + 1) % ringSize
		if err := errors.Join(r.lock(next), r.unlock(held)); err != nil {
			return err
		}
		held = next
	}
	return r.unlock(held)
}

func (r *ring) lock(i int) error {
	start := time.Now()
	if err := r.set(i, unix.LOCK_EX, unix.F_WRLCK); err != nil {
		return err
	}
	r.report.Latencies = append(r.report.Latencies, time.Since(start))
	if r.holders[i].Add(1) > 1 {
		r.report.Violations++
	}
	return nil
}

func (r *ring) unlock(i int) error {
	r.holders[i].Add(-1)
	return r.set(i, unix.LOCK_UN, unix.F_UNLCK)
}

// set locks file i with flock, or range i of the first file with fcntl.
func (r *ring) set(i, flockOp int, fcntlType int16) error {
	return retry(func() error {
		if r.kind == "flock" {
			return unix.Flock(r.fds[i], flockOp)
		}
		return unix.FcntlFlock(uintptr(r.fds[0]), unix.F_SETLKW, &unix.Flock_t{Type: fcntlType, Start: int64(i) * 8, Len: 8})
	})
}
