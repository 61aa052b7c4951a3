package integration

import (
	"os"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/printed"
)

const homeUID = 2001

// homeUser has a home on a mount of root, and neither a key nor the right to list the other homes.
type homeUser struct {
	*testing.T
	c           *harness.Cluster
	mount, home string
	program     string
}

func newHomeUser(t *testing.T, opts ...harness.Option) *homeUser {
	c := snapCluster(t, opts...)
	mount := c.Mount("-o", "allow_other")
	sh(t, mount, `mkdir -p home/u; chmod 711 home; chown 2001:2001 home/u`)
	return &homeUser{t, c, mount, mount + "/home/u", programForUsers(t)}
}

func (u *homeUser) script(text string) string {
	return `export LC_ALL=C CAPSTAN_CONF=/nonexistent PATH="` + strings.TrimSuffix(u.program, "/capstan") + `:$PATH"; cd "$1"; ` + text
}

// does runs a script in the home. It must succeed, and print the words.
func (u *homeUser) does(script string, words ...string) string {
	u.Helper()
	cmd := scriptOf(homeUID, u.home, u.script(script))
	cmd.Stderr = nil
	out, err := cmd.CombinedOutput()
	if err != nil {
		u.Fatalf("%s: %v: %s", script, err, out)
	}
	for _, word := range words {
		if !strings.Contains(string(out), word) {
			u.Errorf("%s: the output lacks %q:\n%s", script, word, out)
		}
	}
	return string(out)
}

func (u *homeUser) fails(want, script string) {
	u.Helper()
	userRuns(u.T, homeUID, u.home, want, u.script(script))
}

func (u *homeUser) snapshot(name string) { must(u.T, os.Mkdir(u.mount+"/home/.snap/"+name, 0o755)) }

func TestUndeleteBringsBackWhatWasDeletedAndNothingElse(t *testing.T) {
	u := newHomeUser(t)
	u.fails("has a snapshot that you may see", "capstan undelete x")
	u.does(`mkdir -p work/{gone/deep,old,still/calm,locked}; cd work
		for f in gone/{a,saved,deep/b} old/{kept,lost} still/{c,calm/d} locked/e moved edited linked; do echo $f >$f; done
		ln gone/a gone/a2; ln linked other-name; ln -s nowhere gone/link; setfattr -n user.k -v 1 gone/a; chmod 555 locked`)
	u.snapshot("first")
	gone := u.does(`mv work/gone/saved .; cd work; stat -c '%n %A %Y %h' gone/{a,a2,link,deep} locked{,/e}`)
	u.does(`cd work; chmod u+w locked; rm -r gone still/c locked linked; mv moved still/; mv old new; rm new/lost; echo newer >edited`)

	plan := u.does(`capstan undelete work --dry-run | sed "s|$1/||" | sort`)
	want := "missing   work/gone/\nmissing   work/linked\nmissing   work/locked/\nmissing   work/new/lost\nmissing   work/still/c\n" +
		"renamed   work/moved\nrenamed   work/old/\n"
	if _, items, _ := strings.Cut(plan, "5 would be restored\n"); items != want {
		t.Errorf("the dry run lists:\n%swant:\n%s", plan, want)
	}
	u.does(`mkdir rescue; capstan undelete work --to rescue >/dev/null; cd rescue/work; test -f still/c -a -f new/lost -a ! -e edited -a ! -e still/calm`)
	u.does(`test ! -e work/gone; capstan undelete work`, "5 restored", "renamed   "+u.home+"/work/gone/saved")
	if got := u.does(`cd work; stat -c '%n %A %Y %h' gone/{a,a2,link,deep} locked{,/e}`); got != gone {
		t.Errorf("the restored entries are:\n%swant:\n%s", got, gone)
	}
	u.does(`cd work; echo $(ls -A . gone new) $(cat edited new/lost still/c gone/deep/b) $(getfattr --only-values -n user.k gone/a)`,
		".: edited gone linked locked new other-name still gone: a a2 deep link new: kept lost newer old/lost still/c gone/deep/b 1\n")
	u.does(`capstan undelete work`, "nothing was deleted since")

	u.fails("exists, and nothing is replaced: add --to", "capstan undelete work/edited")
	u.fails("was renamed or moved, not deleted", "capstan undelete work/moved")
	u.fails("none of the 1 snapshots has", "capstan undelete work/never")
	u.fails("no snapshot up to", "capstan undelete work/edited --at 1d --to .")
	u.fails("is in a snapshot", "capstan undelete ../.snap/first/u/work")
	u.fails("not in a Capstan mount", "capstan undelete /etc/nothing")
	u.does(`capstan undelete work/edited --to . >/dev/null; cat edited`, "edited")
	u.fails("choose another directory", "capstan undelete work/edited --to .")
	u.does(`rm -r work/gone; capstan undelete work/gone/deep/b >/dev/null; find work/gone | xargs`, "work/gone work/gone/deep work/gone/deep/b\n")
}

func TestUndeleteSaysWhatItCannotRestore(t *testing.T) {
	u := newHomeUser(t)
	u.does(`mkdir d; head -c 3M /dev/urandom >d/large; echo small >d/small`)
	sh(t, u.home, `echo secret >d/private; chmod 600 d/private`)
	u.snapshot("first")
	u.does(`rm -rf d`)
	u.c.Must("quota", "set", u.home, "--bytes", "1MiB")
	u.fails("2 entries were not restored", "capstan undelete d")
	u.does(`find . | sort | xargs`, ". ./d ./d/small\n") // no partial file, which the next run would keep
	u.c.Must("quota", "rm", u.home)
	u.fails("private: get ceph.snap.live_links: permission denied", "capstan undelete d")
	u.does(`cmp d/large ../.snap/first/u/d/large`)
	says(t, u.c, []string{"1 restored"}, "undelete", u.home)
	shellIn(t, u.home, "", `test "$(stat -c '%u %a' d/private)" = "0 600"`)

	u.does(`rm d/small; mkdir d/small`)
	u.fails("an entry of another type has taken its place", "capstan undelete d")
	u.snapshot("second")
	sh(t, u.home, `mv d ../elsewhere`)
	u.fails("it was moved out of this directory", "capstan undelete .")
}

func TestAUserFindsComparesAndRestoresEarlierVersions(t *testing.T) {
	u := newHomeUser(t, harness.Args("--ranks", "2"))
	must(t, setPin(u.home, "1"))
	u.does(`mkdir -p d/{calm,sub}; echo one >d/f; echo same >d/calm/g; echo x >d/sub/h; touch -d 2020-01-01 d/f`)
	u.snapshot("a")
	u.snapshot("b")
	u.does(`echo two >d/f; touch -d 2020-01-01 d/f; mkdir d/.snap/own`) // neither the size nor the time tells
	u.snapshot("c")
	var got []string
	for _, v := range resultOf[[]printed.Version](t, u.c, "snap", "versions", u.home+"/d/f") {
		got = append(got, v.Snapshot+" "+map[bool]string{true: "current", false: "old"}[v.Current]+strings.Repeat("+", v.Snapshots))
	}
	if strings.Join(got, ", ") != "b old++, c current++" {
		t.Errorf("the versions are %q", got)
	}
	u.does(`capstan snap versions d/f`, "/home/.snap/b/u/d/f\n", "/home/.snap/c/u/d/f (as now)\n")
	u.does(`capstan snap versions d/calm | wc -l`, "2\n")
	u.does(`capstan snap ls d`, "d/.snap/own\n", "/home/.snap/a/u/d (of a directory above)")
	if own := resultOf[[]printed.Snapshot](t, u.c, "snap", "ls", u.home+"/d"); len(own) != 1 {
		t.Errorf("a program that asks for JSON gets %v", own)
	}
	u.fails("no snapshot that you may read", "capstan snap versions never")

	u.does(`test -z "$(capstan snap diff ../.snap/c/u/d)"; mv d/sub/h d/sub/i; echo new >d/sub/j`)
	if got := u.does(`capstan snap diff ../.snap/b/u/d`); got != "modified  f\nmodified  sub/\nrenamed   sub/h -> sub/i\nadded     sub/j\n" {
		t.Errorf("the changes since the snapshot are:\n%s", got)
	}
	u.does(`capstan snap restore ../.snap/b/u/d`, "its former state is in "+u.home+"/d/.snap/before-restore-")
	wantListing(t, u.home+"/d", fullListing(t, u.mount+"/home/.snap/b/u/d"))
	u.does(`cat d/.snap/before-restore-*/sub/j`, "new")
}
