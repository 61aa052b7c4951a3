package perm

import (
	"encoding/binary"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func aclOf(entries ...[3]uint32) []byte {
	b := []byte{2, 0, 0, 0}
	for _, e := range entries {
		b = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b, e[0]|e[1]<<16), e[2])
	}
	return b
}

func TestMay(t *testing.T) {
	user := parseStatus("Uid:\t0\t0\t0\t10\nGid:\t0\t0\t0\t20\nGroups:\t21 22 \nCapEff:\t0000000000000000\n")
	reader := Creds{UID: 10, Caps: 1 << unix.CAP_DAC_READ_SEARCH}
	ids := parseIDMap("0 1000 10\n")
	contained := Creds{UID: 1000, Caps: ^uint64(0), nested: true, uids: ids, gids: ids}
	split := aclOf([3]uint32{8, 4, 21}, [3]uint32{8, 2, 22})
	for _, c := range []struct {
		name string
		who  Creds
		want Access
		file File
		may  bool
	}{
		{"the owner's bits alone count for the owner", user, Read, File{Mode: 0o066, UID: 10}, false},
		{"supplementary group", user, Write, File{Mode: 0o660, GID: 22}, true},
		{"excluded group", user, Read, File{Mode: 0o606, GID: 22}, false},
		{"O_TRUNC writes", user, OpenAccess(unix.O_TRUNC), File{Mode: 0o644}, false},
		{"named user", user, Write, File{Mode: 0o660, ACL: aclOf([3]uint32{2, 6, 10})}, true},
		{"masked user", user, Write, File{Mode: 0o646, ACL: aclOf([3]uint32{2, 6, 10})}, false},
		{"second group", user, Write, File{Mode: 0o660, ACL: split}, true},
		{"groups do not add up", user, Read | Write, File{Mode: 0o666, ACL: split}, false},
		{"read capability", reader, Read, File{}, true},
		{"read capability does not write", reader, Write, File{}, false},
		{"mapped owner", contained, Write, File{UID: 1009, GID: 1001}, true},
		{"unmapped owner", contained, Write, File{UID: 1010, GID: 1001}, false},
	} {
		if got := c.who.May(c.want, c.file); got != c.may {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

func TestPlanted(t *testing.T) {
	for _, c := range []struct {
		dirMode, owner, level uint32
		want                  bool
	}{
		{0o1777, 2, 0, false}, {0o1777, 2, 1, true}, {0o1777, 1, 1, false}, {0o1777, 0, 1, false},
		{0o777, 2, 2, false}, {0o1770, 2, 1, false}, {0o1770, 2, 2, true},
	} {
		level := func(string) uint32 { return c.level }
		if got := Planted(1, File{Mode: c.dirMode}, File{Mode: unix.S_IFREG, UID: c.owner}, level); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestCredsAreExactOnlyForTheThreadsOwnIDs(t *testing.T) {
	pid, uid, gid := uint32(os.Getpid()), uint32(os.Geteuid()), uint32(os.Getegid())
	if c := OfThread(pid, uid, gid); !c.Exact || c.nested {
		t.Errorf("own credentials: %+v", c)
	}
	for _, c := range []Creds{OfThread(pid, uid+1, gid), OfThread(0, uid+1, gid)} {
		if c.Exact || c.Caps != 0 {
			t.Errorf("borrowed or hidden credentials: %+v", c)
		}
	}
}
