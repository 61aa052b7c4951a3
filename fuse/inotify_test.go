package fuse

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/fuse/internal/replay"
)

// IN1 and W6.
func TestOnlyWriteBackOfAReplayingThreadTakesEffect(t *testing.T) {
	const own, dead = 7, 1<<31 - 1
	usual := &fuse.ProtocolServer{}
	n := &inotifier{pretender: replay.New(nil, 0, zerolog.Nop()).Pretender(), server: &fuse.ProtocolServer{}, former: []uint32{dead}}
	n.thread.Store(own)
	takesEffect := func(name string, thread uint32) bool {
		req := make([]byte, inHeader)
		binary.NativeEndian.PutUint32(req[4:], uint32(slices.Index(opNames[:], name)))
		binary.NativeEndian.PutUint32(req[32:], thread)
		server, _ := n.route(usual, req)
		return server == usual
	}
	check := func() {
		for _, name := range []string{"UNLINK", "RMDIR", "RENAME", "RENAME2", "MKNOD", "MKDIR", "CREATE", "SETATTR", "REMOVEXATTR"} {
			if takesEffect(name, own) || takesEffect(name, dead) {
				t.Errorf("%s takes effect", name)
			}
		}
		if !takesEffect("WRITE", own) {
			t.Error("write-back is lost")
		}
	}
	check()
	n.pretender.Truthfully(check)
}

func TestStandInsAreForgottenLikeBatchFiles(t *testing.T) {
	if !isBatchNode(replay.OutsideNode) {
		t.Error("their node ids count as those of inodes")
	}
}
