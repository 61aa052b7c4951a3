package gateways

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/sys"
)

func random(seed byte, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b) // it cannot fail
	return b
}

// testData has the reader look before each change, so that any cache on its way is filled.
func testData(_ *testing.T, writer, reader client) {
	reader.lists()
	reader.fails(sys.Call{Verb: sys.Stat, Path: "f"}, unix.ENOENT)
	data := random(0, 1<<20+13)
	writer.put("f", 0, data)
	reader.lists("f")
	reader.sees("f", data)

	data = data[:9000]
	writer.must(sys.Call{Verb: sys.Truncate, Path: "f", Off: 9000})
	reader.sees("f", data)
	for seed := range byte(3) { // the size stays, and the time changes by less than a second
		copy(data[4000:], random(1+seed, 200))
		writer.put("f", 4000, data[4000:4200])
		reader.sees("f", data)
	}
	writer.put("f", 9000, []byte("more"))
	data = append(data, "more"...)
	reader.sees("f", data)

	writer.must(sys.Call{Verb: sys.Rename, Path: "f", To: "g"})
	reader.fails(sys.Call{Verb: sys.Open, Path: "f"}, unix.ENOENT)
	reader.lists("g")
	reader.sees("g", data)
	writer.put("new", 0, []byte("replaced"))
	writer.must(sys.Call{Verb: sys.Rename, Path: "new", To: "g"})
	reader.sees("g", []byte("replaced"))

	// With an oplock or a delegation, a client would keep what it has written or read.
	w, r := writer.open("g", unix.O_RDWR), reader.open("g", unix.O_RDONLY)
	for _, text := range []string{"one more", "and last"} {
		w.write(0, []byte(text))
		if writer.nfs {
			w.must(sys.Call{Verb: sys.Fsync, FD: w.fd})
		}
		if reader.nfs {
			reader.sees("g", []byte(text)) // NFS checks its cache at an open
		}
		r.holds([]byte(text))
	}
	w.close()
	r.close()

	writer.must(sys.Call{Verb: sys.Unlink, Path: "g"})
	reader.fails(sys.Call{Verb: sys.Open, Path: "g"}, unix.ENOENT)
	reader.lists()
}

// A gateway acts as the client's user, and obeys a chmod of another host at once.
func (s *site) testPermissions(t *testing.T) {
	address := s.gateways[0].IP
	for _, m := range []mount{s.guest.nfs(t, "nfs", address), s.guest.smb(t, "smb", address)} {
		remote, plain := meet(t, m, s.plain)
		path := filepath.Join(plain.dir, "f")
		must(t, os.WriteFile(path, []byte("root's"), 0o644))
		f := remote.open("f", unix.O_RDONLY)
		f.holds([]byte("root's"))
		f.close()
		remote.fails(sys.Call{Verb: sys.Open, Path: "f", N: unix.O_WRONLY}, unix.EACCES)
		must(t, os.Chmod(path, 0o600))
		remote.fails(sys.Call{Verb: sys.Open, Path: "f"}, unix.EACCES)
	}
}

// SMB shows the quota of a directory below the share. Ganesha asks only about the mountpoint.
func (s *site) testQuota(t *testing.T) {
	address := s.gateways[0].IP
	s.server.Must(fmt.Sprintf("install -d -o %d mnt/share/project && capstan quota set mnt/share/project --bytes 32MiB", userID))
	succeed(t, s.outside.Run, smbclient(address)+" -c 'cd project; ls' | tee /dev/stderr | grep '32768 blocks of size 1024'")
	s.server.Must("capstan quota set mnt/share --bytes 512MiB")
	defer s.server.Must("capstan quota set mnt/share --bytes 0")
	succeed(t, s.outside.Run, "nfs-ls -s "+nfsURL(address, "project")+" | tee /dev/stderr | grep 'of *536870912 bytes free'")
}

func smbclient(address string) string {
	return fmt.Sprintf("smbclient -s /dev/null -U %s%%%s //%s/share", userName, password, address)
}

func nfsURL(address, name string) string {
	return fmt.Sprintf("'nfs://%s/share/%s?version=4&uid=%d&gid=%[3]d'", address, name, userID)
}

// Clients without a kernel copy files in at one gateway and out at the other.
func (s *site) testTools(t *testing.T) {
	one, two := s.gateways[0].IP, s.gateways[1].IP
	must(t, os.WriteFile(filepath.Join(s.outside.Dir, "original"), random(0, 9<<20+1), 0o644))
	for _, command := range []string{
		"head -c 3000 original >small && nfs-cp small " + nfsURL(one, "by-nfs"), // libnfs 4.0 sends no NFSv4 WRITE over 4 KiB
		"cmp small " + s.plain.dir + "/by-nfs",
		smbclient(two) + " -c 'get by-nfs copy; put original by-smb' && cmp small copy",
		"cmp original " + s.plain.dir + "/by-smb",
		"nfs-cat " + nfsURL(one, "by-smb") + " | cmp original",
	} {
		succeed(t, s.outside.Run, command)
	}
}
