package mount

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/shell/admin"
)

const (
	// handoverLimit bounds the flush of the old process, and peerLimit each wait for the other one.
	handoverLimit = 20 * time.Second
	peerLimit     = 30 * time.Second
)

func takeoverSocket(dev string) string {
	return strings.TrimSuffix(localmount.ControlSocket(dev), ".sock") + ".takeover"
}

func removeSocket(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// takeoverListener leaves its path alone once a later mount with the same device number has taken it.
type takeoverListener struct {
	*net.UnixListener
	file fs.FileInfo
}

func (l *takeoverListener) Close() error {
	now, err := os.Lstat(l.Addr().String())
	l.SetUnlinkOnClose(err == nil && os.SameFile(now, l.file))
	return l.UnixListener.Close()
}

// serveTakeovers lets one process at a time try to take the mount over.
func (m *Mounted) serveTakeovers() (*takeoverListener, error) {
	path := takeoverSocket(m.dev)
	if err := removeSocket(path); err != nil {
		return nil, err
	}
	l, err := net.ListenUnix("unixpacket", &net.UnixAddr{Name: path})
	if err != nil {
		return nil, err
	}
	file, err := os.Lstat(path)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	go func() {
		for {
			conn, err := l.AcceptUnix()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err == nil {
				err = m.handOver(conn)
			}
			m.env.Log.Warn().Err(err).Msg("a takeover failed: this process goes on serving")
			time.Sleep(100 * time.Millisecond)
		}
	}()
	return &takeoverListener{l, file}, nil
}

// handOver returns only on failure.
func (m *Mounted) handOver(conn *net.UnixConn) error {
	socket, err := blockingSocket(conn)
	if err != nil {
		return err
	}
	if err = m.server.Offer(socket); err == nil {
		// The guard inherits the socket, and waits for as long as the new process waits for ranks.
		err = setReceiveLimit(socket, 0)
	}
	if err == nil {
		m.env.Log.Info().Msg("handing the mount over to a new process")
		ctx, cancel := context.WithTimeout(context.Background(), handoverLimit)
		defer cancel()
		err = m.server.HandOver(ctx, socket)
	}
	return errors.Join(err, guard.Refuse(socket, err), unix.Close(socket))
}

// blockingSocket turns a connection to a process of the same user into a plain descriptor.
func blockingSocket(conn *net.UnixConn) (socket int, err error) {
	defer func() { err = errors.Join(err, conn.Close()) }()
	raw, err := conn.SyscallConn()
	if err != nil {
		return -1, err
	}
	controlErr := raw.Control(func(fd uintptr) { socket, err = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) })
	if err := errors.Join(controlErr, err); err != nil {
		return -1, err
	}
	peer, err := unix.GetsockoptUcred(socket, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err == nil && int(peer.Uid) != os.Geteuid() {
		err = fmt.Errorf("the other process belongs to user %d", peer.Uid)
	}
	if err := errors.Join(err, unix.SetNonblock(socket, false), setReceiveLimit(socket, peerLimit)); err != nil {
		return -1, errors.Join(err, unix.Close(socket))
	}
	return socket, nil
}

func setReceiveLimit(socket int, limit time.Duration) error {
	t := unix.NsecToTimeval(int64(limit))
	return unix.SetsockoptTimeval(socket, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &t)
}

func deviceAt(dir string) (string, error) {
	at, err := localmount.At(dir)
	if err != nil {
		return "", err
	}
	if at == nil || at.Type != "fuse.capstan" {
		return "", errors.New("no Capstan volume is mounted there")
	}
	return at.Dev, nil
}

// SpecOf asks the process that serves the mount at dir how it was started.
func SpecOf(ctx context.Context, dir string) (Spec, error) {
	dev, err := deviceAt(dir)
	if err != nil {
		return Spec{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	reply, err := admin.Call(ctx, localmount.ControlSocket(dev), "status", nil)
	if err != nil {
		return Spec{}, fmt.Errorf("its process does not answer: %w", err)
	}
	var status struct{ Spec *Spec }
	if err := json.Unmarshal(reply, &status); err != nil {
		return Spec{}, err
	}
	if status.Spec == nil {
		return Spec{}, errors.New("its process does not support takeovers: unmount and mount again")
	}
	return *status.Spec, nil
}

// RequestTakeover gets the mount at dir from its process, which serves it until Continue.
func RequestTakeover(dir string) (*guard.Inheritance, error) {
	dev, err := deviceAt(dir)
	if err != nil {
		return nil, err
	}
	conn, err := net.DialUnix("unixpacket", nil, &net.UnixAddr{Name: takeoverSocket(dev)})
	if err != nil {
		return nil, err
	}
	socket, err := blockingSocket(conn)
	if err != nil {
		return nil, err
	}
	return guard.Request(socket)
}

// SameMount reports whether one process serves both mountpoints.
func SameMount(a, b string) bool {
	devA, errA := deviceAt(a)
	devB, errB := deviceAt(b)
	return errA == nil && errB == nil && devA == devB
}
