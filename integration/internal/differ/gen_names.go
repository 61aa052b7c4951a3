package differ

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// names changes a small tree with hard links, symlinks and open files that lose their names.
func (g *generator) names() {
	files := []string{"a", "b", "d/a", "d/b", "e/a", "d/e/a"}
	dirs := []string{"d", "e", "d/e"}
	for _, dir := range dirs {
		g.add(g.root(), Step{Op: "mkdir", Path: dir, Mode: 0o777})
	}
	g.create(g.root(), "a", 0o644)
	g.create(g.root(), "d/a", 0o644)
	for range 50 {
		from, to, dir := pick(g, files...), pick(g, files...), pick(g, dirs...)
		if g.oneIn(8) {
			from, to = dir, pick(g, to, pick(g, dirs...))
		}
		g.add(g.root(), pick(g,
			open(1, to, unix.O_RDWR|unix.O_CREAT|pick(g, 0, unix.O_EXCL, unix.O_TRUNC, unix.O_NOFOLLOW), 0o644),
			Step{Op: "write", FD: 1, Len: 5, Fill: g.fill()},
			Step{Op: "link", Path: from, Arg: to},
			Step{Op: "link", Path: to, Arg: from},
			Step{Op: "rename", Path: from, Arg: to},
			Step{Op: "rename", Path: from, Arg: to, Flags: pick(g, unix.RENAME_NOREPLACE, unix.RENAME_EXCHANGE)},
			Step{Op: "unlink", Path: from},
			Step{Op: pick(g, "mkdir", "rmdir"), Path: dir, Mode: 0o755},
			pick(g, g.utimes(from), Step{Op: "symlink", Path: to, Arg: pick(g, "a", "b", "e")},
				Step{Op: "mknod", Path: to, Mode: unix.S_IFSOCK | 0o644}),
		))
		g.add(g.root(), pick(g, g.lstat(from), g.lstat(to), g.lstat(dir), g.lstat("."), Step{Op: "fstat", FD: 1},
			Step{Op: "readdir", Path: pick(g, dir, ".")}, Step{Op: pick(g, "readlink", "contents"), Path: to}))
	}
	// Nothing opens the device.
	g.add(g.root(), Step{Op: "mknod", Path: "device", Mode: unix.S_IFCHR, Off: g.Int64N(1 << 30)})
	g.add(g.root(), g.lstat("device"))
	g.inspect(files...)
}

// permissions has several users work on files with set-id bits and ACLs, in a directory that may be
// sticky or setgid.
func (g *generator) permissions() {
	const access, inherited = "system.posix_acl_access", "system.posix_acl_default"
	mode := func() uint32 {
		return pick[uint32](g, 0, 0o2000, 0o4000, 0o6000) | pick[uint32](g, 0o600, 0o660, 0o666, 0o666, 0o755, 0o777)
	}
	dirMode := func() uint32 { return pick[uint32](g, 0o777, 0o1777, 0o2777, 0o3777, 0o2775) }
	chown := func(path string) Step {
		return Step{Op: "chown", Path: path, UID: pick(g, -1, user1, user1, user3), GID: pick(g, -1, user1, user2, sharedGroup)}
	}
	g.add(g.root(), Step{Op: "mkdir", Path: "d"}, chown("d"), Step{Op: "chmod", Path: "d", Mode: dirMode()})
	for range 30 {
		a, path, other := g.anyone(), pick(g, "d/a", "d/b"), pick(g, "d/a", "d/b", "c")
		if g.oneIn(3) {
			g.add(g.root(), Step{Op: "mknod", Path: path, Mode: unix.S_IFREG}, chown(path), Step{Op: "chmod", Path: path, Mode: mode()})
		}
		switch g.IntN(7) {
		case 0, 1:
			g.add(a, open(1, path, pick(g, unix.O_WRONLY, unix.O_RDWR)|pick(g, 0, unix.O_CREAT, unix.O_TRUNC), mode()))
			if g.oneIn(3) {
				g.add(g.root(), Step{Op: "chmod", Path: path, Mode: mode()})
			}
			g.add(a, Step{Op: pick(g, "pwrite", "ftruncate", "fallocate"), FD: 1, Off: g.Int64N(9000), Len: 10, Fill: g.fill()})
		case 2:
			g.add(a, Step{Op: "setxattr", Path: path, Arg: access, Value: g.acl()})
		case 3:
			g.add(a, pick(g, chown(path), g.utimes(path), Step{Op: "chmod", Path: path, Mode: mode()},
				Step{Op: "truncate", Path: path, Off: g.Int64N(9000)}))
		case 4:
			g.add(a, pick(g, Step{Op: "unlink", Path: path}, Step{Op: pick(g, "rename", "link"), Path: path, Arg: other}))
		case 5:
			g.add(a, pick(g, Step{Op: "removexattr", Path: path, Arg: pick(g, access, "user.x")},
				Step{Op: "setxattr", Path: path, Arg: "user.x", Value: []byte{g.fill()}, Flags: g.IntN(3)}))
		case 6:
			g.add(a, pick(g, Step{Op: "chmod", Path: "d", Mode: dirMode()},
				Step{Op: "setxattr", Path: "d", Arg: pick(g, access, inherited, inherited), Value: g.acl()}))
			path = "d/sub"
			g.add(g.anyone(), Step{Op: "rmdir", Path: path}, Step{Op: "mkdir", Path: path, Mode: dirMode()})
		}
		g.add(g.root(), g.lstat(path))
		g.add(g.anyone(), pick(g, Step{Op: "xattrs", Path: path}, Step{Op: "contents", Path: path},
			Step{Op: "access", Path: path, Mode: 1 + g.Uint32N(7)}))
	}
}

// race has two processes use the name n at the same moment.
func (g *generator) race() {
	pair := pick(g, [2]actor{2, 3}, [2]actor{3, 4}, [2]actor{4, 5}, [2]actor{3, 2}, [2]actor{2, 5}, [2]actor{2, 4}, [2]actor{0, 3})
	g.add(g.root(), Step{Op: "chmod", Path: ".", Mode: pick[uint32](g, 0o777, 0o1777)})
	if g.oneIn(3) {
		g.create(pick(g, pair[:]...), "n", pick[uint32](g, 0o600, 0o666))
	}
	paths := []string{"n"}
	var moves [2]Step
	for i, a := range pair {
		own := fmt.Sprint("own", i)
		create := open(1, "n", unix.O_RDWR|unix.O_CREAT|pick(g, 0, 0, unix.O_TRUNC, unix.O_EXCL), pick[uint32](g, 0o600, 0o644))
		moves[i] = pick(g, create, create, create, create,
			pick(g, open(1, "n", unix.O_WRONLY|unix.O_TRUNC, 0), Step{Op: "truncate", Path: "n"}, Step{Op: "chmod", Path: "n", Mode: 0o666}),
			pick(g, Step{Op: "mkdir", Path: "n", Mode: 0o700}, Step{Op: "link", Path: own, Arg: "n"}),
			Step{Op: "symlink", Path: "n", Arg: own},
			Step{Op: "rename", Path: own, Arg: "n", Flags: pick(g, 0, 0, unix.RENAME_NOREPLACE, unix.RENAME_EXCHANGE)},
			pick(g, Step{Op: "rename", Path: "n", Arg: own}, Step{Op: "unlink", Path: "n"}),
		)
		if moves[i].Arg != "" {
			g.create(a, own, pick[uint32](g, 0o600, 0o666))
			paths = append(paths, own)
		}
	}
	for _, a := range pair {
		g.add(a, g.lstat(pick(g, ".", "n"))) // with and without the name in the kernel's cache
	}
	moves[0].Timing, g.paused = racing, !g.oneIn(4)
	g.add(pair[0], moves[0])
	g.add(pair[1], moves[1])
	for i, a := range pair {
		if moves[i].Op == "open" {
			g.add(a, Step{Op: "fstat", FD: 1})
		}
	}
	g.inspect(paths...)
}

// workingDirectory renames an ancestor of a process's working directory. The kernel learns the
// new path when it is visited.
func (g *generator) workingDirectory() {
	a, name := g.root(), "run"
	mkdirs := func() {
		g.add(g.root(), Step{Op: "mkdir", Path: name, Mode: 0o755}, Step{Op: "mkdir", Path: name + "/out", Mode: 0o755})
	}
	mkdirs()
	g.add(a, Step{Op: "chdir", Path: name + "/out"})
	for i := range 3 {
		next := fmt.Sprint("run", i)
		g.add(g.root(), Step{Op: "rename", Path: name, Arg: next})
		if g.oneIn(2) {
			mkdirs()
		}
		for _, visit := range []string{pick(g, name, next), pick(g, name, next), next} {
			g.add(a, Step{Op: "readdir", Path: visit + "/out"})
		}
		g.add(a, Step{Op: "getcwd"})
		name = next
	}
}
