package logs

import (
	"errors"
	"fmt"
	"os"
	"os/signal"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"
)

// ReopenOnHangup keeps SIGHUP from ending the process. If f is a regular file, each SIGHUP points
// it at the path that f has at this call. The descriptor stays the same, so the runtime's crash
// reports on standard error follow too.
func ReopenOnHangup(f *os.File, log zerolog.Logger) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, unix.SIGHUP)
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return
	}
	path, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", f.Fd()))
	if err != nil {
		log.Warn().Err(err).Msg("SIGHUP will not reopen the log")
		return
	}
	files := []*os.File{f}
	if out, err := os.Stdout.Stat(); err == nil && os.SameFile(info, out) {
		files = append(files, os.Stdout)
	}
	go func() {
		for range hangups {
			if err := reopen(path, info.Mode().Perm(), files); err != nil {
				log.Error().Err(err).Msg("cannot reopen the log; keeping the old file")
			} else {
				log.Info().Str("file", path).Msg("log reopened")
			}
		}
	}()
}

func reopen(path string, mode os.FileMode, files []*os.File) error {
	next, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY|unix.O_NOFOLLOW, mode)
	if err != nil {
		return err
	}
	for _, f := range files {
		fd, flags := int(f.Fd()), 0
		if fd > unix.Stderr {
			flags = unix.O_CLOEXEC
		}
		err = errors.Join(err, unix.Dup3(int(next.Fd()), fd, flags))
	}
	return errors.Join(err, next.Close())
}
