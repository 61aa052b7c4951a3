package oslike

import (
	"cmp"
	"runtime"

	"golang.org/x/sys/unix"
)

// Jail is a thread whose root directory is its own, so that no path leads out of it.
type Jail struct{ work chan func(*System) }

// NewJail needs root.
func NewJail(dir string) (*Jail, error) {
	j, ready := &Jail{make(chan func(*System))}, make(chan error)
	go func() {
		runtime.LockOSThread() // for good: the thread ends with the goroutine
		err := unix.Unshare(unix.CLONE_FS)
		if err == nil {
			err = cmp.Or(unix.Chroot(dir), unix.Chdir("/"))
		}
		ready <- err
		if err != nil {
			return
		}
		for run := range j.work {
			run(local())
		}
	}()
	return j, <-ready
}

// Run returns what run makes of package os.
func (j *Jail) Run(run func(*System) string) string {
	result := make(chan string)
	j.work <- func(s *System) { result <- run(s) }
	return <-result
}

// Close ends the thread.
func (j *Jail) Close() { close(j.work) }
