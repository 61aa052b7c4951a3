package fuse

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
)

// EndDeadMount ends the connection of a mount whose process has died. Unless it fails, the kernel then
// shows no cached attributes or pages any more, as it otherwise would until their timeouts end.
func EndDeadMount(from *guard.Inheritance, state *mountstate.State) error {
	defer from.Dismiss()
	err := invalidateAll(from.Device, state)
	if err != nil && superblockEnds(state.Dev) {
		err = nil
	}
	refuseQueued(from.Device)
	return errors.Join(err, unix.Close(from.Device))
}

func invalidateAll(device int, state *mountstate.State) error {
	nodes := []uint64{rootNode, innerRootNode}
	for _, in := range state.Inodes.All() {
		nodes = append(nodes, uint64(in.Ino))
	}
	for _, dir := range state.Dirs.All() {
		nodes = append(nodes, dir.Node)
	}
	for _, node := range nodes {
		m := invalInode(node, -1, 0)
		if _, err := unix.Write(device, m[:]); err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("invalidate the kernel's attributes: %w", err)
		}
	}
	return nil
}

// superblockEnds reports whether a mount is gone, or goes within a second, and its caches with it.
// Each FUSE superblock has an entry in sysfs.
func superblockEnds(dev uint64) bool {
	const class = "/sys/class/bdi"
	if _, err := os.Stat(class); err != nil {
		return false
	}
	for range 100 {
		if _, err := os.Stat(fmt.Sprintf("%s/%d:%d", class, unix.Major(dev), unix.Minor(dev))); errors.Is(err, fs.ErrNotExist) {
			return true
		}
		time.Sleep(10 * time.Millisecond)
	}
	return false
}

// refuseQueued gives the calls that were made since the death the error of all later ones. Closing the
// device would give them ECONNABORTED. It gives up on programs that keep trying.
func refuseQueued(device int) {
	request := make([]byte, maxWrite+maxHead+4096)
	for range 1000 {
		if _, err := unix.Read(device, request); err != nil {
			return
		}
		var reply [16]byte
		errno := -int32(unix.ENOTCONN)
		binary.NativeEndian.PutUint32(reply[0:], uint32(len(reply)))
		binary.NativeEndian.PutUint32(reply[4:], uint32(errno))
		copy(reply[8:], request[8:16])
		_, _ = unix.Write(device, reply[:]) // it fails for a request that takes no reply
	}
}
