package delaylink

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	relayVerb = "delaylink-relay"
	maxPacket = 1 << 16
	// maxQueued bounds the packets in flight, and so memory to 512 MiB. Beyond it they wait in the
	// device's queue, which drops them when it is full.
	maxQueued = 8192
	// readBurst bounds the reads from one end, so that a flood does not make due packets late.
	readBurst = 16
)

// RelayIfChild does not return in the child process that New starts. The relay has a process of its
// own so that the workloads' goroutines and garbage cannot delay it.
func RelayIfChild() {
	if len(os.Args) != 2 || os.Args[1] != relayVerb {
		return
	}
	runtime.LockOSThread()
	err := errors.Join(unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0), unix.Setpriority(unix.PRIO_PROCESS, 0, -15))
	if err == nil {
		err = (&relay{ends: [2]int{3, 4}, control: 5}).run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "delay link:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

type packet struct {
	due  time.Time
	to   int
	data []byte
}

// relay passes packets between two descriptors, in order, each after the delay.
type relay struct {
	ends    [2]int
	control int // receives a new delay and echoes it; its end of file stops the relay
	delay   time.Duration
	queue   []packet
	free    [][]byte
}

func (r *relay) run() error {
	err := errors.Join(unix.SetNonblock(r.ends[0], true), unix.SetNonblock(r.ends[1], true))
	for err == nil {
		if err = r.sendDue(); err == nil {
			err = r.receive()
		}
	}
	if err == io.EOF {
		return nil
	}
	return err
}

func (r *relay) sendDue() error {
	for len(r.queue) > 0 && time.Until(r.queue[0].due) <= 0 {
		p := r.queue[0]
		r.queue, r.free = r.queue[1:], append(r.free, p.data[:maxPacket])
		// EIO means that the device is not up yet.
		if _, err := unix.Write(p.to, p.data); err != nil && err != unix.EIO {
			return os.NewSyscallError("write", err)
		}
	}
	return nil
}

// receive waits until there is input or a packet is due, and takes the input.
func (r *relay) receive() error {
	fds := [3]unix.PollFd{{Fd: int32(r.control), Events: unix.POLLIN}}
	for i, end := range r.ends {
		fds[i+1].Fd = int32(end)
		if len(r.queue) < maxQueued {
			fds[i+1].Events = unix.POLLIN
		}
	}
	wait := time.Second
	if len(r.queue) > 0 {
		wait = max(0, time.Until(r.queue[0].due))
	}
	// Go's timers are late by up to a millisecond. A raw call also spares the scheduler's hand-over.
	timeout := unix.NsecToTimespec(int64(wait))
	_, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&fds)), uintptr(len(fds)),
		uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	if errno != 0 && errno != unix.EINTR {
		return os.NewSyscallError("ppoll", errno)
	}
	for i, end := range r.ends {
		if fds[i+1].Revents != 0 {
			if err := r.enqueue(end, r.ends[1-i]); err != nil {
				return err
			}
		}
	}
	if fds[0].Revents != 0 {
		return r.changeDelay()
	}
	return nil
}

func (r *relay) enqueue(from, to int) error {
	for range min(readBurst, maxQueued-len(r.queue)) {
		if len(r.free) == 0 {
			r.free = append(r.free, make([]byte, maxPacket))
		}
		last := len(r.free) - 1
		n, err := unix.Read(from, r.free[last])
		if err == unix.EAGAIN {
			break
		} else if err != nil {
			return os.NewSyscallError("read", err)
		}
		r.queue = append(r.queue, packet{time.Now().Add(r.delay), to, r.free[last][:n]})
		r.free = r.free[:last]
	}
	return nil
}

func (r *relay) changeDelay() error {
	var message [8]byte
	if n, err := unix.Read(r.control, message[:]); err != nil {
		return os.NewSyscallError("read", err)
	} else if n == 0 {
		return io.EOF
	}
	r.delay = time.Duration(binary.NativeEndian.Uint64(message[:]))
	_, err := unix.Write(r.control, message[:])
	return os.NewSyscallError("write", err)
}
