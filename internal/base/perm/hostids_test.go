package perm

import (
	"errors"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// A file server sets the ids of one thread for each request.
func TestHostIDsAreThoseOfTheThreadsFileAccesses(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	wantUID, wantGID := os.Getuid(), os.Getgid()
	if wantUID == 0 {
		wantUID, wantGID = 1001, 1002
		actAs := func(uid, gid int) {
			if err := errors.Join(unix.Setfsgid(gid), unix.Setfsuid(uid)); err != nil {
				t.Fatal(err)
			}
		}
		actAs(wantUID, wantGID)
		defer actAs(0, os.Getgid())
	}
	if uid, gid := HostIDs(uint32(unix.Gettid())); int(uid) != wantUID || int(gid) != wantGID {
		t.Errorf("got %d:%d, want %d:%d", uid, gid, wantUID, wantGID)
	}
	if uid, gid := HostIDs(0); uid != noID || gid != noID {
		t.Errorf("an invisible thread has %d:%d", uid, gid)
	}
}
