package integration

import "testing"

func TestUserToolsOnLinkedAndHalfDeletedTrees(t *testing.T) {
	u := newHomeUser(t)
	u.does(`mkdir -p cache/lib set/{a,b,c}; for f in cache/lib/{1,2,3} set/{a,b,c}/f x y; do echo data >$f; done
		cp -al cache old; echo own >old/p; ln old/p old/q; capstan sync .`)
	u.does(`capstan find old --min-size 5`, "--links searches them")
	u.does(`capstan find old --min-size 5 --links | sort | xargs`, "old/lib/1 old/lib/2 old/lib/3\n")
	u.does(`capstan du -sh set x | xargs`, "only under its oldest name", "20 B 4 total 15 B 3 set 5 B 1 x\n")
	u.fails("no such file", "capstan du x absent")

	u.snapshot("whole")
	u.does(`cp -al cache new; rm -r old x y set/{a,b}`)
	u.does(`capstan undelete old x; diff -r old ../.snap/whole/u/old; test old/p -ef old/q -a -f x`, "3 files had further hard links")
	u.does(`! capstan undelete absent y && test -f y`)

	u.snapshot("during")
	u.does(`rm -r set; ! capstan undelete set`, "/whole/u/set has more entries", "while it was being deleted")

	const throughBindMount = `unshare --mount sh -ec 'mount --bind . "$1"; cd "$1"; rm x; capstan undelete x' - "$2"; test -f x`
	sh(t, u.home, u.script(throughBindMount), u.home, t.TempDir())

	u.c.Must("volume", "adopt", "home", "/home/u")
	key := t.TempDir() + "/key"
	u.c.Must("volume", "key", "home", "--out", key)
	pod := u.c.Mount("--conf", key)
	u.does(`mkdir .snap/own`)
	sh(t, pod, u.script(`rm cache/lib/1; capstan undelete cache; test -f cache/lib/1`), pod)
}
