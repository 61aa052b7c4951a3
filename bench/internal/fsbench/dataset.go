package fsbench

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	datasetClasses = 20
	largeSample    = 110_000
	// cachedSamples fit a client's cache.
	cachedSamples = 4096
)

// epoch is a training job's pass over shuffled files. Its CPU time is that of the reader and its mount.
type epoch struct {
	method string // of python/bench/epoch.py
	size   int    // of a sample
	cached bool
}

func (e epoch) dir() string { return fmt.Sprint("/dataset", e.size) }

func (e epoch) files(b *bench) int {
	if e.size == largeSample {
		return (b.count + 7) / 8
	}
	return b.count
}

func (e epoch) run(b *bench) (result, error) {
	if err := e.prepare(b); err != nil {
		return result{}, fmt.Errorf("write the dataset: %w", err)
	}
	return e.read(b, b.limit)
}

// prepare creates the dataset if it is missing. It reads it once, so that no measured epoch has to set
// access times.
func (e epoch) prepare(b *bench) error {
	root := b.a + e.dir()
	if found, err := exists(root); found || err != nil {
		return err
	}
	if err := mkdir(root); err != nil {
		return err
	}
	data := noise(e.size)
	var writers errgroup.Group
	for class := range datasetClasses {
		writers.Go(func() error {
			dir := fmt.Sprint(root, "/c", class)
			err := mkdir(dir)
			for i := class; i < e.files(b) && err == nil; i += datasetClasses {
				err = os.WriteFile(fmt.Sprint(dir, "/s", i), data, 0o644)
			}
			return err
		})
	}
	if err := errors.Join(writers.Wait(), syncfs(root)); err != nil {
		return err
	}
	_, err := epoch{method: "package", size: e.size}.read(b, time.Hour)
	return err
}

// read starts on new mounts.
func (e epoch) read(b *bench, limit time.Duration) (result, error) {
	if err := b.remount(); err != nil {
		return result{}, err
	}
	pid, err := os.ReadFile(b.pidFile)
	if err != nil {
		return result{}, fmt.Errorf("find the mount's process: %w", err)
	}
	files, epochsBefore := e.files(b), "0"
	if e.cached {
		files, epochsBefore = min(files, cachedSamples), "2"
	}
	out, err := output("env", "PYTHONPATH="+b.pythonDir+"/src", "python3", "-B", b.pythonDir+"/bench/epoch.py",
		b.b+e.dir(), e.method, fmt.Sprint(files), fmt.Sprint(datasetClasses), fmt.Sprint(e.size),
		strings.TrimSpace(string(pid)), epochsBefore, fmt.Sprint(limit.Seconds()))
	if err != nil {
		return result{}, fmt.Errorf("epoch.py: %w", err)
	}
	var got struct {
		Samples    int     `json:"samples"`
		Seconds    float64 `json:"seconds"`
		CPUSeconds float64 `json:"cpu_seconds"`
	}
	if err := json.Unmarshal(out, &got); err != nil {
		return result{}, fmt.Errorf("output of epoch.py: %w", err)
	}
	n := float64(got.Samples)
	return result{Ops: got.Samples, Rate: n / got.Seconds, CPU: 1e6 * got.CPUSeconds / n, Capped: got.Samples < files}, nil
}
