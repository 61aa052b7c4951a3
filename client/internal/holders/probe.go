package holders

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// /proc does not say which handle of the mount a descriptor has, but each request through the descriptor does.
// So a probe copies the descriptor with pidfd_getfd(2), and asks the mount for the handle by an ioctl.
//
// Nor does a request for a range lock say whether its owner is a process or an open file. So the probe also sends
// F_OFD_GETLK, which the mount answers with the owner that the kernel has given it. That is the owner of every OFD
// lock of the open file.
//
// The probe is a process of its own. If the mount's process were killed while it had one of its own files
// open, its exit would wait for ever for the reply to the FLUSH.

const (
	probeName   = "capstan-probe"
	handleIoctl = 0x8008ca20 // served in fuse/probe.go
	probeLimit  = 2 * time.Second
)

// probes has the process ids of those that run. Their copies make them no holders.
var probes sync.Map

func init() {
	if len(os.Args) != 1 || os.Args[0] != probeName {
		return
	}
	if err := runProbe(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, probeName+":", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// An identity is what a probe learns of an open file description. A field is 0 if it is not known.
type identity struct {
	handle   uint64
	ofdOwner uint64
}

// identitiesOf returns that of each descriptor. It is zero where the kernel does not let the mount copy it.
func identitiesOf(descriptors []descriptor, dev uint64) ([]identity, error) {
	var questions bytes.Buffer
	for _, d := range descriptors {
		fmt.Fprintln(&questions, dev, d.pid, d.fd)
	}
	probe := &exec.Cmd{Path: "/proc/self/exe", Args: []string{probeName}, Dir: "/", Stdin: &questions, Stderr: os.Stderr}
	answers := make(chan []identity, 1)
	ended := make(chan error, 1)
	go func() { ended <- askProbe(probe, len(descriptors), answers) }()
	select {
	case identities, answered := <-answers:
		if !answered {
			return nil, <-ended
		}
		// A copy delays the RELEASE that ends a stop. But its close may wait for a write-back, and that for our caller.
		select {
		case err := <-ended:
			return identities, err
		case <-time.After(patience):
			return identities, nil
		}
	case <-time.After(probeLimit):
		return nil, fmt.Errorf("the probe has not answered within %v", probeLimit)
	}
}

// askProbe runs a probe to its end. It sends all answers at once, or else none.
func askProbe(probe *exec.Cmd, count int, answers chan<- []identity) error {
	defer close(answers)
	output, err := probe.StdoutPipe()
	if err != nil {
		return fmt.Errorf("make a pipe for the probe: %w", err)
	}
	if err := probe.Start(); err != nil {
		return fmt.Errorf("start the probe: %w", err)
	}
	pid := uint32(probe.Process.Pid)
	probes.Store(pid, true)
	defer probes.Delete(pid)
	identities := make([]identity, count)
	for i := range identities {
		if _, err := fmt.Fscanln(output, &identities[i].handle, &identities[i].ofdOwner); err != nil {
			return errors.Join(fmt.Errorf("read the probe's answer: %w", err), probe.Wait())
		}
	}
	answers <- identities
	return probe.Wait()
}

// runProbe answers each line of questions with an identity. It closes its copies last, since that may wait. It
// runs on one thread, by which the mount recognizes those closes.
func runProbe(questions io.Reader, answers io.Writer) (failure error) {
	var copies []int
	defer func() {
		for _, fd := range copies {
			// A close reports the failed write-backs of the file, which the mount has recorded by itself.
			if err := unix.Close(fd); errors.Is(err, unix.EBADF) {
				failure = errors.Join(failure, fmt.Errorf("close a copy: %w", err))
			}
		}
	}()
	for {
		var dev uint64
		var pid, fd int
		if _, err := fmt.Fscanln(questions, &dev, &pid, &fd); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read a question: %w", err)
		}
		var id identity
		if own, err := copyDescriptor(pid, fd); err == nil { // otherwise the identity is not known
			copies = append(copies, own)
			id = askIdentity(own, dev)
		}
		if _, err := fmt.Fprintln(answers, id.handle, id.ofdOwner); err != nil {
			return fmt.Errorf("write an answer: %w", err)
		}
	}
}

func copyDescriptor(pid, fd int) (int, error) {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return 0, err
	}
	own, err := unix.PidfdGetfd(process, fd, 0)
	return own, errors.Join(err, unix.Close(process))
}

// askIdentity asks for the handle first, by which the mount recognizes the probe.
func askIdentity(fd int, dev uint64) identity {
	id := identity{handle: askHandle(fd, dev)}
	query := unix.Flock_t{Type: unix.F_WRLCK}
	if id.handle != 0 && unix.FcntlFlock(uintptr(fd), unix.F_OFD_GETLK, &query) == nil && query.Type == unix.F_WRLCK {
		id.ofdOwner = uint64(query.Start)<<32 | uint64(query.Len-1) // see ownerAsRange in fuse/probe.go
	}
	return id
}

// askHandle returns 0 without an answer. It sends no ioctl to another file system, whose file may have the
// descriptor's number by now.
func askHandle(fd int, dev uint64) (handle uint64) {
	var st unix.Statx_t
	err := unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &st)
	if err != nil || unix.Mkdev(st.Dev_major, st.Dev_minor) != dev || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return 0
	}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), handleIoctl, uintptr(unsafe.Pointer(&handle))); errno != 0 {
		return 0
	}
	return handle
}
