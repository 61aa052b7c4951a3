package integration

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

const (
	serverDir   = " --dir $PWD/var/lib/capstan"
	startServer = "capstan server --osd-size 1GiB" + serverDir + " &"
)

// pidOn waits for a process of the host whose command line contains text.
func pidOn(t *testing.T, h *harness.Node, text string) (found int) {
	t.Helper()
	testkit.Await(t, "a process "+text, func() bool {
		for pid, line := range h.Processes() {
			if strings.Contains(line, text) {
				found = pid
			}
		}
		return found != 0
	})
	return found
}

// unmountAndWait returns once the mount's process has ended, which closes its session after umount.
func unmountAndWait(t *testing.T, h *harness.Node) {
	t.Helper()
	pid := pidOn(t, h, " mount ")
	h.Must("capstan umount mnt")
	testkit.Await(t, "the mount's process ends", func() bool { return h.Processes()[pid] == "" })
}

func TestOneServerSupervisesItsDaemons(t *testing.T) {
	h := harness.NewLAN(t).Add("solo")
	refusedOn(t, h, "capstan server"+serverDir, "capstan init")
	refusedOn(t, h, "capstan init --advertise 0.0.0.0"+serverDir, "wildcard")
	refusedOn(t, h, "capstan init --advertise 10.0.0.9"+serverDir, "not an address of this host")
	refusedOn(t, h, "capstan init --advertise 10.0.0.1 --osd var"+serverDir, "not empty")
	create := "capstan init --advertise 10.0.0.1 --osd good --osd bad" + serverDir
	h.Must(create + " && rm $CAPSTAN_CONF") // as if interrupted before its last step
	h.Must(create + " && touch bad")
	refusedOn(t, h, create, "already belongs to a cluster")

	server := h.Must(startServer)
	awaitOutput(t, h, "capstan status", `(?s)POOL_SIZE_ONE.*active mds.solo at 10.0.0.1:6800.*up at 10.0.0.1:6801`)
	awaitOutput(t, h, "cat log", `bad.*not a directory`)
	refusedOn(t, h, "capstan server"+serverDir, "in use")
	h.Must("capstan mount mnt")
	files := writtenFiles{}
	files.add(t, h)

	osd := pidOn(t, h, " osd --id 0")
	h.Must("mv log log.1 && kill -HUP " + server)
	awaitOutput(t, h, fmt.Sprintf("readlink /proc/%d/fd/2", osd), `/log\n`)
	h.Must(fmt.Sprint("kill -9 ", osd))
	files.add(t, h)
	unmountAndWait(t, h)
	h.Must("kill -9 " + server)
	gone := func() bool { return len(h.Processes()) == 0 }
	testkit.Await(t, "the daemons die with the server", gone)

	server = h.Must(startServer)
	awaitOutput(t, h, "capstan mount mnt && echo done", "done\n$")
	files.check(t, h)
	unmountAndWait(t, h)
	h.Must("kill " + server)
	testkit.Await(t, "the server stops", gone)
	awaitOutput(t, h, "grep stopping log", `(?s)mds\.solo.*osd\.0.*mon\.solo`)
}

func TestHandStartedDaemonsHaveSafeDefaults(t *testing.T) {
	lan := harness.NewLAN(t)
	a, b := lan.Add("alpha"), lan.Add("beta")
	for _, h := range []*harness.Node{a, b} {
		h.Must(`mkdir -p var/lib/capstan && printf 'cluster = "54fe2264-78ab-fa41-4174-9d17905c8185"\nmon_addrs = ["10.0.0.1:6789"]' > $CAPSTAN_CONF`)
	}
	a.Must("capstan mon --data $PWD/mon --listen 0.0.0.0:6789 &")
	refusedOn(t, b, "capstan osd --id 0 --data osd0 --listen 127.0.0.1:0", "loopback")
	refusedOn(t, b, "capstan mds --data mds --listen localhost:0", "loopback")
	b.Must("capstan osd --id 0 --data $PWD/osd0 &")
	b.Must("capstan osd --id 1 --data $PWD/osd1 --listen 0.0.0.0:7000 &")
	b.Must("capstan osd --id 99 --data $PWD/osd99 &") // prefers the port of osd.0
	awaitOutput(t, a, "capstan status", `(?s)CLUSTER_OPEN.*REPLICAS_SHARE_HOST.*0.2:68(01|99).*10.0.0.2:7000.*0.2:68(01|99).*24 clean`)
	awaitOutput(t, a, "capstan osd tree", `beta +host`)
	refusedOn(t, a, "capstan osd --id 0 --data second", "osd.0 is already running at 10.0.0.2")

	refusedOn(t, b, "capstan mon --name b --join --data mon", "capstan mon add")
	a.Must("capstan mon add b 10.0.0.2")
	b.Must("capstan mon --name b --join --data $PWD/mon &")
	awaitOutput(t, a, "capstan mon rm a", "is removed|no monitor \"a\"")
	a.SwitchOff()
	awaitOutput(t, b, "capstan status", `1 of 1 in the quorum: mon.b`)

	// An error that says nothing about the data must not advise giving it up.
	a.Must("rm mon/store/raft.db && ln -s raft.db mon/store/raft.db")
	if out := refusedOn(t, a, "capstan mon --data mon", "symbolic links"); strings.Contains(out, "damaged") {
		t.Errorf("an unreadable store is called damaged: %s", out)
	}
}

func TestServerFindsItsDisksAfterAReboot(t *testing.T) {
	one, _ := attachDisk(t, diskImage(t, 80))
	two, _ := attachDisk(t, diskImage(t, 80))
	h := harness.NewLAN(t).Add("solo")
	h.Must(fmt.Sprintf("ln -s %s sda && ln -s %s sdb && mkdir disk db && mount -t tmpfs tmpfs disk", one, two))
	h.Must("capstan init --advertise 10.0.0.1 --osd sda --osd sdb --osd-db sdb=db --osd disk" + serverDir)
	h.Must(startServer)
	awaitOutput(t, h, "cat log", `(?s)("osd\.\d"[^\n]*"started".*){3}`)
	h.Must("test -f db/osd.1/store/meta.db && test -S var/lib/capstan/osd.1/admin.sock && ! test -e db/osd.0")
	h.SwitchOff()

	// The devices swap names, and the file system fails to mount.
	h.Must(fmt.Sprintf("ln -sf %s sda && ln -sf %s sdb && umount -l disk && rm log", two, one))
	h.Must(startServer)
	awaitOutput(t, h, "cat log", `(?s)("osd\.[01]"[^\n]*"started".*){2}`)
	awaitOutput(t, h, "cat log", "nothing is mounted at")
	h.Must("rmdir disk") // fails if an OSD has written there
}

func TestLongServersJoinAndAreReplaced(t *testing.T) {
	if os.Getenv("CAPSTAN_REAL") == "" {
		t.Skip("takes a minute: make real")
	}
	lan := harness.NewLAN(t)
	first, second, third, client := lan.Add("same"), lan.Add("same"), lan.Add("same"), lan.Add("client")
	join := "capstan join " + joinToken.FindString(first.Must("capstan init --advertise 10.0.0.1 --osd a --osd b --osd c"+serverDir)) + serverDir
	first.Must(startServer)
	client.Must(join + " --client && " + join + " --client && capstan mount mnt")
	files := writtenFiles{}
	files.add(t, client)

	refusedOn(t, second, join+" --advertise 127.0.0.1", "loopback")
	var joins errgroup.Group
	for _, h := range []*harness.Node{second, third} {
		joins.Go(func() error {
			if out, err := h.Run(join + " && " + join); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	}
	if err := joins.Wait(); err != nil {
		t.Fatal(err)
	}
	// Two servers go on without the second.
	second.Must(startServer)
	awaitOutput(t, first, "capstan pool ls; capstan status", `(?s)data +2 +2 +1 +128 .*health +ok.*2 of 2`)
	second.SwitchOff()
	files.add(t, client)
	second.Plug()
	second.Must(startServer)
	third.Must(startServer)
	awaitOutput(t, first, "capstan pool ls", `meta +1 +3 +2 .*\ndata +2 +3 +2 +128 `)
	awaitHealthy(t, first, 3)
	refusedOn(t, second, "capstan server rm same", "is running")

	// The first server has most of the OSDs, and the only monitor in the client's configuration.
	client.Must("capstan umount mnt")
	first.SwitchOff()
	client.Must("capstan mount mnt")
	files.add(t, client)

	first.Plug()
	first.Must("mkdir old && mv var a b c old")
	join = "capstan join " + joinToken.FindString(second.Must("capstan auth token")) + serverDir
	refusedOn(t, first, join, "capstan server rm same")
	awaitOutput(t, second, "capstan server rm same", "is removed")
	refusedOn(t, first, "capstan server --dir old/var/lib/capstan", "was removed")
	second.Must("capstan auth revoke server.same")
	first.Must(join)
	first.Must(startServer)
	awaitOutput(t, first, "capstan status", "3 of 3")
	second.Must("capstan auth replace-ca")
	join = "capstan join " + joinToken.FindString(second.Must("capstan auth token")) + serverDir
	awaitHealthy(t, first, 3)

	// A monitor moves to a fourth server, and back when that server is removed.
	fourth := lan.Add("fourth")
	fourth.Must(join)
	fourth.Must(startServer)
	awaitHealthy(t, first, 4)
	first.Must("capstan mon add fourth")
	awaitOutput(t, first, "capstan status", "4 of 4")
	first.Must("capstan mon rm same")
	awaitHealthy(t, first, 4)
	fourth.SwitchOff()
	awaitOutput(t, second, "capstan server rm fourth", "is removed")
	awaitOutput(t, first, "capstan status", "3 of 3")
	second.Must("capstan auth replace-ca")
	awaitHealthy(t, first, 3)

	// All servers lose power, and only two return.
	client.Must("capstan umount mnt")
	for _, h := range []*harness.Node{first, second, third} {
		h.SwitchOff()
	}
	for _, h := range []*harness.Node{first, third} {
		h.Plug()
		h.Must(startServer)
	}
	awaitOutput(t, client, "capstan mount mnt && echo done", "done\n$")
	files.add(t, client)
	files.check(t, client)
}
