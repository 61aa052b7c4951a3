// Package diskprobe finds out whether a daemon's disk still answers, and how quickly. It writes and syncs
// one block each second, so an idle disk is tested too, and the results of different disks compare.
package diskprobe

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"
)

const (
	probeEvery = time.Second
	blockBytes = 4096
	// fileName exists only for a moment: the probe keeps the file open without a name.
	fileName = ".probe"
)

// Probe holds the results for one daemon. The zero value has none.
type Probe struct {
	mu      sync.Mutex // never held during I/O
	began   time.Time  // of the write under way, or of the first that the disk has failed; zero: none
	latency time.Duration
}

// Times returns the age of the write under way, and how long the one before it took.
func (p *Probe) Times() (wait, latency time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.began.IsZero() {
		wait = time.Since(p.began)
	}
	return wait, p.latency
}

// Run probes the file system of dir until ctx ends. If device is not empty, it also reads and flushes
// that. A write that the disk fails counts as under way until a later one ends otherwise, so a dead
// disk looks like one that hangs. Other errors, such as a full file system, are only logged.
func (p *Probe) Run(ctx context.Context, dir, device string, log zerolog.Logger) {
	d := disk{dir: dir, devicePath: device}
	defer func() {
		if err := d.close(); err != nil {
			log.Warn().Err(err).Msg("end the probes of the disk")
		}
	}()
	for failing := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(probeEvery): // also after a slow probe, so that its result is seen
		}
		err := p.measure(d.touch)
		if err != nil && !failing {
			log.Warn().Err(err).Msg("cannot probe the disk")
		}
		failing = err != nil
	}
}

func (p *Probe) measure(operation func() error) error {
	began := time.Now()
	p.mu.Lock()
	if p.began.IsZero() {
		p.began = began
	}
	p.mu.Unlock()
	err := operation()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latency = time.Since(began)
	if !slices.ContainsFunc(diskFaults, func(fault error) bool { return errors.Is(err, fault) }) {
		p.began = time.Time{}
	}
	return err
}

// diskFaults are the errors of a failed or detached device, and of a file system that has shut down.
var diskFaults = []error{
	unix.EIO, unix.EROFS, unix.ENXIO, unix.ENODEV, unix.EUCLEAN, unix.EBADMSG,
	unix.ENODATA, unix.ENOLINK, unix.EREMOTEIO, unix.ETIMEDOUT,
}

// disk opens what it needs at the first probe that gets so far.
type disk struct {
	dir, devicePath string
	file, device    *os.File
	page            []byte // aligned for O_DIRECT
}

func (d *disk) touch() error {
	if d.devicePath == "" {
		return d.writeFile()
	}
	return errors.Join(d.writeFile(), d.readDevice())
}

func (d *disk) writeFile() (err error) {
	if d.file == nil {
		path := filepath.Join(d.dir, fileName)
		if d.file, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|unix.O_DSYNC|unix.O_NOFOLLOW, 0o600); err != nil {
			return err
		}
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	_, err = d.file.WriteAt(make([]byte, blockBytes), 0)
	return err
}

func (d *disk) readDevice() (err error) {
	if d.page == nil {
		if d.page, err = unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE); err != nil {
			return fmt.Errorf("map a page: %w", err)
		}
	}
	if d.device == nil {
		if d.device, err = os.OpenFile(d.devicePath, os.O_RDONLY|unix.O_DIRECT, 0); err != nil {
			return err
		}
	}
	if _, err := d.device.ReadAt(d.page, 0); err != nil {
		return err
	}
	return d.device.Sync()
}

func (d *disk) close() (err error) {
	if d.page != nil {
		err = unix.Munmap(d.page)
	}
	for _, f := range []*os.File{d.file, d.device} {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
	}
	return err
}
