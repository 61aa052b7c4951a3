// Package ustat lets a mount call ustat(2) on itself and delay the reply.
//
// The calls run in a helper process, which is this program started again. A thread that waits for a
// FUSE reply can be neither stopped nor killed. In the mount process it would keep /dev/fuse open
// after SIGKILL, and so wait for ever.
package ustat

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	name        = "capstan-hold" // of the helper, in a list of processes
	firstSocket = 3              // the helper has one for each thread
)

// The helper begins here, because it needs none of the program's other packages.
func init() {
	if os.Args[0] != name {
		return
	}
	dev, err := strconv.Atoi(os.Args[len(os.Args)-1])
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: mounts start it by themselves\n", name)
		os.Exit(2)
	}
	// A shutdown signals all processes, and unmounts afterwards.
	signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT)
	_ = os.WriteFile("/proc/self/comm", []byte(name), 0) // else it is "exe" in ps
	for i := range Threads {
		go serve(firstSocket+i, dev)
	}
	select {}
}

// serve sends its thread id, and then the errno of one call for each message. The helper ends with
// the socket.
func serve(socket, dev int) {
	runtime.LockOSThread()
	defer os.Exit(0)
	for value := uint32(unix.Gettid()); ; {
		if _, err := unix.Write(socket, binary.NativeEndian.AppendUint32(nil, value)); err != nil {
			return
		}
		if n, err := unix.Read(socket, make([]byte, 1)); n == 0 || err != nil {
			return
		}
		errno, _ := errors.AsType[unix.Errno](unix.Ustat(dev, new(unix.Ustat_t)))
		value = uint32(errno)
	}
}
