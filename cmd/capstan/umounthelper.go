package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

// umountHelperName is what `umount -c`, which systemd runs, looks for in /sbin.
const umountHelperName = "umount.fuse.capstan"

// umountHelper takes DIR [-flnrv] [-N NAMESPACE] [-t TYPE]. It makes the mount's changes durable and
// leaves the rest to umount(8), whose exit status it returns.
func umountHelper(args []string) int {
	say := func(err error) {
		fmt.Fprintf(os.Stderr, "%s: %s\n", umountHelperName, printable.Message(err.Error(), args))
	}
	dir, flush := parseUmountArgs(args)
	if dir == "" {
		say(errors.New("usage: DIR [-flnrv] [-N NAMESPACE] [-t TYPE]"))
		return mountUsage
	}
	program, err := exec.LookPath("umount")
	if err != nil {
		program = "/bin/umount" // a helper may get no PATH
	}
	umount := exec.Command(program, append([]string{"--internal-only", "--no-canonicalize"}, args...)...)
	umount.Stdout, umount.Stderr = os.Stdout, os.Stderr
	if flush {
		err = localmount.FlushAround(context.Background(), dir, say, func() error {
			warnOfLosses(dir, say)
			return umount.Run()
		})
	} else {
		err = umount.Run()
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return exit.ExitCode()
	}
	if err != nil {
		say(err)
		return mountFails
	}
	return mountOK
}

// warnOfLosses leaves the exit status alone, since systemd would take a failure for a mount that is still there.
func warnOfLosses(dir string, say func(error)) {
	var report client.LossReport
	m, err := localmount.At(dir)
	if err == nil && m != nil && localmount.Ask(context.Background(), localmount.ControlSocket(m.Dev), "lost", &report) == nil && report.Pending > 0 {
		say(fmt.Errorf("%s has lost changes (%d in all); its log and `capstan events --kind client` name them", dir, report.Pending))
	}
}

// parseUmountArgs finds the mountpoint. A forced or lazy unmount must not wait for a flush, and the
// path of one in another namespace may mean another mount here.
func parseUmountArgs(args []string) (dir string, flush bool) {
	flush = true
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case arg == "-t", arg == "-N":
			flush = flush && arg == "-t"
			i++
		case strings.HasPrefix(arg, "-"):
			flush = flush && !strings.ContainsAny(arg, "fl")
		default:
			dir = arg
		}
	}
	return dir, flush
}
