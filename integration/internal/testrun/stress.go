package main

import (
	"context"
	"fmt"
	"os/exec"
	"runtime"
	"slices"
	"syscall"
)

// stress repeats jobs beside a busy process for each core.
func (r runner) stress(jobs []job, count int) ([]result, error) {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	for range runtime.NumCPU() {
		busy := exec.CommandContext(ctx, "sh", "-c", "while :; do :; done")
		busy.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
		if err := busy.Start(); err != nil {
			return nil, fmt.Errorf("start the load: %w", err)
		}
	}
	results, _ := r.run(slices.Repeat(jobs, count))
	return results, nil
}
