package integration

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/printed"
)

// searchedTree has hard links whose oldest name is far from the others, a hole, and a directory of root.
const searchedTree = `mkdir -p a/{x,y/deep} b/{x,empty} "c d" links
	for i in 1 2 3 4; do head -c ${i}000 /dev/zero >a/x/$i.log; echo $i >b/x/$i; done
	head -c 300K /dev/zero >a/y/deep/big; truncate -s 5M "c d/hole"; ln -s ../a/x b/link; mkfifo b/pipe; ln a/y/deep/big links/big.log`

func TestDuAndFindAgreeWithTheSystems(t *testing.T) {
	u := newHomeUser(t, harness.Args("--ranks", "2"))
	u.c.Must("quota", "on", u.mount+"/home")
	u.does(searchedTree)
	must(t, setPin(u.home+"/a/y", "1"))
	sh(t, u.home, `mkdir theirs; echo x >theirs/f; chown -R 2002 theirs; chown 2002 b/x/1`)
	u.does(`capstan sync .; sleep 7; echo more >>a/y/deep/big; mv b/x/2 b/x/two; capstan sync .`)
	// Both cut-offs lie in that pause, however long ago it was.
	const within = `--changed-within $(($(date +%s) - $(stat -c %Z b/x/1) - 2))s`
	for _, c := range [][2]string{
		{within + " --type f,l,p", "-type f,l,p -newerct @$(($(stat -c %Z b/x/1) + 2))"},
		{"--min-size 3000", "-type f -size +2999c"},
		{"--min-size 100K --name '*.log'", "-type f -size +100k -name '*.log'"},
		{"--user 2002", "-uid 2002"},
		{"--user 2001 --type d", "-uid 2001 -type d"},
		{"--name '[!1-3]*' --type f", "-name '[!1-3]*' -type f"},
		{"--type d", "-type d"},
	} {
		script := fmt.Sprintf(`diff <(capstan find %s | sort) <(find . %s | sort); test -n "$(capstan find %[1]s)"`, c[0], c[1])
		u.does(script)
		sh(t, u.home, u.script(script), u.home)
	}
	u.does(`capstan find --name hole -0 | xargs -0 stat -c %s`, "5242880")
	u.does(`getfattr --only-values -n ceph.dir.ruser.2001 theirs a`, "01")
	u.fails("not permitted", "getfattr -n ceph.dir.ruser.2002 a")

	u.does(`rm links/big.log`)
	largest := resultOf[printed.Largest](t, u.c, "du", u.home, "--depth", "9", "--all", "--rows", "0")
	for i, row := range append(largest.Rows, largest.Total) {
		want := sh(t, u.home, `find "$1" ! -type d -printf '%s\n' | awk '{n++; sum += $1} END {print sum+0, n+0}'`, row.Path)
		if got := fmt.Sprintln(row.Bytes, row.Files); got != want || i > 0 && i < len(largest.Rows) && row.Bytes > largest.Rows[i-1].Bytes {
			t.Errorf("row %d, %s: %swant, largest first: %s", i, row.Path, got, want)
		}
	}
	if got, want := fmt.Sprintln(len(largest.Rows)), sh(t, u.home, `find . -mindepth 1 | wc -l`); got != want {
		t.Errorf("there are %s rows, want %s", got, want)
	}
	u.does(`capstan du -d 9 --rows 3 | cut -d. -f2- | grep -o '/.*' | xargs`, "/c d /a /a/y\n")
	u.does(`capstan du --sort files --rows 1`, "./b\nsmaller ones are left out")

	sh(t, u.home, `chmod 700 theirs`)
	u.fails("./theirs: permission denied", "capstan du")
	u.fails("./theirs: permission denied", "capstan find --min-size 1")
	u.does(`! { capstan du --all -d 9; capstan find; } 2>&1 | grep theirs/`)
	u.fails("not in a Capstan mount", "capstan du /etc")
	u.fails("--user is empty", "capstan find --user ''")
}

func TestAUserSeesTheLimitsAboveAndNeedsNoKey(t *testing.T) {
	u := newHomeUser(t)
	says(t, u.c, []string{"the default user in", "9 MiB, 100 files"}, "quota", "set", u.mount+"/home", "--default-user", "--bytes", "9MiB", "--files", "100")
	says(t, u.c, []string{"user 2001 in", "9 MiB, 1000 files"}, "quota", "set", u.mount+"/home", "--user", "2001", "--files", "1000")
	says(t, u.c, []string{"directory", "1 GiB, no limit on files"}, "quota", "set", u.mount+"/home", "--bytes", "1GiB")
	says(t, u.c, []string{"starts a counted tree inside that of /home"}, "quota", "set", u.home, "--user", "2001", "--bytes", "500MiB")
	u.fails("quota exceeded", "dd if=/dev/zero of=out bs=1M count=20")
	want := "LIMITS ON YOU HERE\nuser 2001 in /home\nuser 2001 in /home/u\nall of /home\n"
	const firstColumn = ` | sed -n '1,4s/  .*//p'`
	if got := u.does(`capstan quota report out` + firstColumn); got != want {
		t.Errorf("the report begins with:\n%swant:\n%s", got, want)
	}
	// As in a pod, the limits are above the root of the mount.
	u.does(`capstan quota report `+u.c.Mount("-o", "allow_other", "--subdir", "/home/u")+firstColumn, want)

	u.does(`rm out; echo x >f; capstan sync . --json; capstan lost .`, `"ms"`, "nothing was lost")
	if dirty := counterOf(t, u.c, u.mount, "mount_dirty_inodes"); dirty != 0 {
		t.Errorf("%v files are dirty after a sync", dirty)
	}
	u.fails("this command needs a configuration with a key", "capstan status")
	u.fails("permission denied: this command needs a configuration with a key", "capstan purge . --unused 1d --conf /proc/1/environ")
	refuses(t, u.c, []string{"larger than 4 MiB"}, "status", "--conf", "/dev/zero")
	if dir, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", server(t, u.c, u.mount))); dir != "/" {
		t.Errorf("the mount's process works in %q: %v", dir, err)
	}
}

func TestPurgeExcludesAndWarnsOwners(t *testing.T) {
	c := harness.Up(t)
	mnt, scratch := c.Mount(), t.TempDir()
	sh(t, mnt, `mkdir -p s/{a/keep,b/.git,c}; touch s/a/{keep/f,old,x.keep} s/b/{.git/HEAD,old} s/c/old; chown 2001 s/a/old s/c/old`)
	c.Must("sync", mnt)
	must(t, os.WriteFile(scratch+"/patterns", []byte("\ufeff# staff\r\n*.keep \r\n\r\n"+mnt+"/s/a/keep/\r\n"), 0o600))
	purge := []string{"purge", mnt + "/s", "--exclude", ".git/", "--exclude-from", scratch + "/patterns"}

	says(t, c, []string{"would delete 0 of 3"}, append(purge, "--unused", "30d", "--on", "29d")...)
	says(t, c, []string{"2001: 2 files", "root: 1 files", "would delete 3 of 3", "excluded 3"},
		append(purge, "--unused", "30d", "--on", "31d", "--by-owner", scratch+"/lists", "-q")...)
	if got := sh(t, scratch, `grep -o '/s/.*' lists/2001 | sort | xargs`); got != "/s/a/old /s/c/old\n" {
		t.Errorf("the user's list has %q", got)
	}
	refuses(t, c, []string{"is not empty"}, append(purge, "--unused", "30d", "--by-owner", scratch+"/lists")...)
	refuses(t, c, []string{"no day to come"}, append(purge, "--unused", "30d", "--on", "2020-01-01")...)
	refuses(t, c, []string{"apply"}, append(purge, "--unused", "30d", "--on", "31d", "--apply")...)
	says(t, c, []string{"deleted 3 of 3"}, append(purge, "--unused", "1ms", "--apply")...)
	if got := sh(t, mnt, `find s -type f | sort | xargs`); strings.TrimSpace(got) != "s/a/keep/f s/a/x.keep s/b/.git/HEAD" {
		t.Errorf("what is left is %q", got)
	}
}
