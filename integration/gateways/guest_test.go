package gateways

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/sys"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// guest is Linux in QEMU, which has NFS and SMB clients whatever the machine's own kernel has.
type guest struct {
	agent sys.Agent
}

// bootGuest returns while the guest is still booting. It shares the host's network interface.
func bootGuest(t *testing.T, host *harness.Node, kernel string) *guest {
	self, err := os.Executable()
	must(t, err)
	host.Must(fmt.Sprintf(`set -e -o pipefail
		mkdir root && cp -r %[1]q/modules "$(command -v busybox)" root && cp %[2]q root/agent && cp %[3]q root/init
		(cd root && find . | cpio -o -H newc --quiet) >initrd
		ip link add br1 up type bridge && ip tuntap add tap0 mode tap
		ip link set tap0 up master br1 && ip link set eth0 master br1
		ip addr flush dev eth0 && ip addr add %[4]s/24 dev br1`, kernel, self, absolute(t, "testdata/guest-init"), host.IP))
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(host.Dir, "agent")})
	must(t, err)
	t.Cleanup(func() { must(t, listener.Close()) })
	host.Must(fmt.Sprintf(`qemu-system-x86_64 -accel tcg -cpu Westmere -m 512 -nodefaults -display none -no-reboot \
		-serial stdio -netdev tap,id=lan,ifname=tap0,script=no,downscript=no -device virtio-net-pci,netdev=lan,romfile= \
		-chardev socket,id=agent,path=agent -device virtio-serial-pci -device virtserialport,chardev=agent \
		-kernel %q/vmlinuz -initrd initrd \
		-append 'console=ttyS0 loglevel=5 panic=-1 mitigations=off no_timer_check tsc=reliable cryptomgr.notests' </dev/null &`, kernel))
	must(t, listener.SetDeadline(time.Now().Add(testkit.TimeLeft(t))))
	conn, err := listener.Accept()
	must(t, err)
	return &guest{agent: sys.NewAgent(conn)}
}

// The clients' own caches of names and attributes are off, so whatever is stale is the gateway's.

func (g *guest) nfs(t *testing.T, name, address string) mount {
	return g.mount(t, name, address+":/share", "nfs4", "vers=4.2,actimeo=0,lookupcache=none,addr="+address)
}

func (g *guest) smb(t *testing.T, name, address string) mount {
	options := fmt.Sprintf("vers=3.1.1,actimeo=0,ip=%s,user=%s,pass=%s,uid=%d", address, userName, password, userID)
	return g.mount(t, name, "//"+address+"/share", "cifs", options)
}

// mount lasts until the end of the test.
func (g *guest) mount(t *testing.T, name, source, kind, options string) mount {
	t.Helper()
	m := mount{name: name, dir: "/mnt/" + name, nfs: kind == "nfs4"}
	m.do = g.agent.Do
	c := client{m, t}
	c.must(sys.Call{Verb: sys.Mount, Path: source, To: m.dir, Type: kind, Options: options})
	t.Cleanup(func() { c.must(sys.Call{Verb: sys.Umount}) })
	return m
}
