package fuse

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// IN1 and W6.
func TestOnlyWriteBackOfAReplayingThreadTakesEffect(t *testing.T) {
	const own, dead = 7, 1<<31 - 1
	usual := &fuse.ProtocolServer{}
	n := &inotifier{replayer: newReplayer(nil, &mountpoint{}), server: &fuse.ProtocolServer{}, former: []uint32{dead}}
	n.thread.Store(own)
	takesEffect := func(name string, thread uint32) bool {
		req := make([]byte, inHeader)
		binary.NativeEndian.PutUint32(req[4:], uint32(slices.Index(opNames[:], name)))
		binary.NativeEndian.PutUint32(req[32:], thread)
		server, _ := n.route(usual, req)
		return server == usual
	}
	for _, truthful := range []bool{false, true} {
		n.replayer.pretender.truthful.Store(truthful)
		for _, name := range []string{"UNLINK", "RMDIR", "RENAME", "RENAME2", "MKNOD", "MKDIR", "CREATE", "SETATTR", "REMOVEXATTR"} {
			if takesEffect(name, own) || takesEffect(name, dead) {
				t.Errorf("%s takes effect", name)
			}
		}
		if !takesEffect("WRITE", own) {
			t.Error("write-back is lost")
		}
	}
}
