package integration

import (
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

// idRange maps count ids of a user namespace, from inside on, to those from host on.
func idRange(inside, host, count int) syscall.SysProcIDMap {
	return syscall.SysProcIDMap{ContainerID: inside, HostID: host, Size: count}
}

// rootlessIDs are those that Podman gives the user 1000.
var rootlessIDs = []syscall.SysProcIDMap{idRange(0, 1000, 1), idRange(1, 200_000, 65535)}

// inNamespace runs a script as the root of a new user namespace, or of this one if ids is nil. Its mounts are its own.
func inNamespace(t *testing.T, ids []syscall.SysProcIDMap, dir, script string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", `cd "$0"; `+script, dir)
	cmd.Env = []string{"LC_ALL=C", "PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if ids != nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
			UidMappings: ids, GidMappings: ids, GidMappingsEnableSetgroups: true, Credential: &syscall.Credential{}}
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// sameInBoth demands that a script succeeds, and prints the same on a mount as on ext4.
func sameInBoth(t *testing.T, ids []syscall.SysProcIDMap, mnt, local, script string) {
	t.Helper()
	want, err := inNamespace(t, ids, local, script)
	if err != nil {
		t.Fatalf("on ext4, %s: %v: %s", script, err, want)
	}
	if got, err := inNamespace(t, ids, mnt, script); err != nil || got != want {
		t.Errorf("%s: %v:\n%s\nbut on ext4:\n%s", script, err, got, want)
	}
}

const mountOverlay = `mkdir -p lower upper work merged; mount -t overlay o -o lowerdir=lower,upperdir=upper,workdir=work`

func TestARootlessContainerWorksInASquashedHome(t *testing.T) {
	need(t, "setcap")
	local, c := ext4Dir(t), harness.Up(t, harness.Args("--osds", "1"))
	for _, dir := range []string{local, c.Mount()} {
		sh(t, dir, `chmod 755 .; install -d -m 700 -o 1000 -g 1000 home; install -d -m 700 -o 1001 -g 1001 other; touch home/roots`)
	}
	mnt := c.Mount("--conf", createKey(c, "node", "--root-squash"), "-o", "allow_other,restart")
	for _, script := range []string{
		`touch shadow; chown 0:42 shadow; mkdir -m 700 www; chown 33:33 www; touch www/f; stat -c '%n %u:%g' shadow www www/f`,
		`mkdir -m 555 bin; echo x >bin/sh; echo y >gshadow; chmod 0 gshadow; cat bin/sh gshadow`,
		`cp /bin/true ping; chown 5:5 ping; chmod 2755 ping; setcap cap_net_raw+p ping; getcap ping; stat -c %a ping`,
		`mkdir -m 1777 tmp; chown 7 tmp; touch tmp/f; chown 8 tmp/f; rm tmp/f; rm -r tmp www`,
		`! chown 1 roots; ! echo x | tee roots; ! ls ../other`,
		`mkdir lower; echo old >lower/f; chown 33:33 lower/f; ` + mountOverlay + `,userxattr merged; cd merged
			echo new >>f; mkdir d; rm f; ls; stat -c '%F' ../upper/f`,
		// The overlay keeps the capabilities of whoever has mounted it.
		`echo old >lower/g; ` + mountOverlay + `,userxattr merged
			setpriv --bounding-set -all --inh-caps -all sh -ec 'cd merged; echo new >>g; rm g; mkdir e; ls'`,
		`mkdir -p lower/ro lower/var/mine lower/spool; touch lower/ro/f lower/spool/f; chmod 555 lower/ro; chmod 777 lower/spool
			chown 33:33 lower/var lower/spool/f; ` + mountOverlay + `,userxattr merged; cd merged
			setpriv --bounding-set -all --inh-caps -all sh -ec 'echo new >>ro/f; touch var/mine/x; mv spool/f spool/g; ls ro var/mine spool'`,
	} {
		sameInBoth(t, rootlessIDs, mnt+"/home", local+"/home", script)
	}

	// A namespace that has the real root gets no capabilities.
	for _, ids := range [][]syscall.SysProcIDMap{{idRange(0, 0, 2000)}, {idRange(0, 1000, 2), idRange(2, 0, 1)}} {
		if out, err := inNamespace(t, ids, mnt, "ls other"); err == nil {
			t.Errorf("with the ids %v, root lists another user's home: %s", ids, out)
		}
	}
}

func TestACopyUpWorksForAContainersUserInRootsGroup(t *testing.T) {
	mnt, local := squashedHome(t)
	script := asRootlessUser(`unshare --mount --map-root-user --map-auto sh -ec 'mkdir lower
		install -m 666 -o 5 -g 6 /dev/null lower/f; touch -d 2001-01-01 lower/f; ` + mountOverlay + `,userxattr merged
		setpriv --bounding-set -all --inh-caps -all mv merged/f merged/g; stat -c "%a %u %y" upper/g'`)
	sameInBoth(t, nil, mnt, local, strings.Replace(script, "--clear-groups", "--groups 0", 1))
}

func TestACopyUpKeepsSetIDBits(t *testing.T) {
	local, mnt := ext4Dir(t), harness.Up(t, harness.Args("--osds", "1")).Mount("-o", "allow_other")
	sameInBoth(t, nil, mnt, local, `mkdir lower
		for name in touched moved linked labelled opened flagged given; do
			install -m 4755 /bin/true lower/$name.u; install -m 2755 -g 42 /bin/true lower/$name.g
		done
		`+mountOverlay+` merged; cd merged
		for kind in u g; do
			touch -c touched.$kind; mv moved.$kind new.$kind; ln linked.$kind second.$kind
			setfattr -n user.a -v 1 labelled.$kind; : >>opened.$kind; chown 7 given.$kind
			chattr +A flagged.$kind 2>/dev/null || test -e ../upper/flagged.$kind
		done
		cd ../upper; stat -c '%n %a %u:%g' *; chown 7 touched.u; chgrp 7 touched.g; stat -c '%n %a' touched.*`)
}

// asRootlessUser runs a script as the user 1000, who has subordinate ids, and the present directory for a home.
// The script has no network.
func asRootlessUser(script string) string {
	return `etc=$(mktemp -d); trap 'rm -r "$etc"' EXIT
		printf 'root:x:0:0::/root:/bin/sh\nann:x:1000:1000::%s:/bin/sh\n' "$PWD" >"$etc/passwd"
		printf 'root:x:0:\nann:x:1000:\n' >"$etc/group"
		echo ann:200000:65536 | tee "$etc/subuid" >"$etc/subgid"
		for f in passwd group subuid subgid; do mount --bind "$etc/$f" /etc/$f; done
		mount -t tmpfs run /run; install -d -m 700 -o 1000 -g 1000 /run/user/1000
		unshare --net setpriv --reuid 1000 --regid 1000 --clear-groups \
			env HOME="$PWD" USER=ann XDG_RUNTIME_DIR=/run/user/1000 sh -ec "$(cat <<'SCRIPT'
` + script + "\nSCRIPT\n)\""
}

// squashedHome returns the home of the user 1000 on a mount whose key squashes root, and one on ext4.
func squashedHome(t *testing.T) (mnt, local string) {
	t.Helper()
	local, c := ext4Dir(t), harness.Up(t, harness.Args("--osds", "1"))
	for _, dir := range []string{local, c.Mount()} {
		sh(t, dir, `chmod 755 .; install -d -m 755 -o 1000 -g 1000 home`)
	}
	return c.Mount("--conf", createKey(c, "node", "--root-squash"), "-o", "allow_other,restart") + "/home", local + "/home"
}

// installsPackage does to an image what package managers do.
const installsPackage = `mkdir -m 555 /opt; echo x >/opt/tool; echo y >/shadow; chown 0:42 /shadow; chmod 0 /shadow; ` +
	`mkdir -m 700 /www; chown 33:33 /www; touch /www/f; cp /bin/busybox /su; chmod 4755 /su; rm /bin/vi`

const listsPackage = `stat -c "%n %a %u:%g" /opt /shadow /www /www/f /su; cat /opt/tool /shadow; ! ls /bin/vi 2>&1`

const makesBusybox = `mkdir -p root/bin; cp /bin/busybox root/bin
	for name in sh mkdir chown chmod touch cp rm stat cat ls vi; do ln -s busybox root/bin/$name; done
	`

func TestBuildahBuildsInASquashedHome(t *testing.T) {
	need(t, "buildah")
	mnt, local := squashedHome(t)
	for _, driver := range []string{"vfs", "overlay"} {
		sameInBoth(t, nil, mnt, local, asRootlessUser(`mkdir `+driver+`; cd `+driver+`; `+makesBusybox+`
			printf 'FROM scratch\nCOPY root /\nRUN %s\n' '`+installsPackage+`' >Containerfile
			export BUILDAH_ISOLATION=chroot
			b() { buildah --storage-driver `+driver+` --root "$PWD/store" --runroot "$XDG_RUNTIME_DIR/run" "$@"; }
			b build --layers -t image . >log 2>&1 || { cat log; exit 1; }
			container=$(b from --pull-never image)
			b run "$container" sh -c '`+listsPackage+`'
			b rm --all >log; b rmi --all >log`))
	}
}

func TestApptainerBuildsInASquashedHome(t *testing.T) {
	apptainer, err := exec.LookPath("apptainer")
	if err != nil {
		t.Skip("Apptainer is not installed")
	}
	mnt, local := squashedHome(t)
	sameInBoth(t, nil, mnt, local, asRootlessUser(makesBusybox+`PATH=$PATH:`+filepath.Dir(apptainer)+`
		mkdir tmp; export APPTAINER_TMPDIR="$PWD/tmp"
		printf 'Bootstrap: scratch\n%%setup\ncp -a root/bin "$APPTAINER_ROOTFS"\n%%post\n%s\n' '`+installsPackage+`' >image.def
		apptainer build --fakeroot --sandbox image image.def >log 2>&1 || { cat log; exit 1; }
		run() { apptainer --silent exec --fakeroot "$@"; }
		run --writable --no-home image sh -c 'touch /opt/later; chown 7:7 /opt/later; stat -c %u /opt/later; `+listsPackage+`'
		run image sh -c 'mkdir -m 555 ~/own; touch ~/own/f; chown 5 ~/own/f'; stat -c %u own/f`))
}
