package scale

import (
	"cmp"

	"golang.org/x/sys/unix"
)

// smallCache gives the rank a cache of 36 MiB, which holds about cachedFiles files.
var smallCache = []string{"--mds-cache-memory", "96MiB"}

const cachedFiles = 36_000

// beyondCache returns a row that grows the number of files past the rank's cache. They are in
// directories of perDir files, or all in one if perDir is 0.
func beyondCache(perDir int) func(*bench, int) {
	return func(b *bench, n int) {
		dirSize := cmp.Or(perDir, n)
		path := func(root string, i int) string { return file(file(root, i/dirSize), i) }
		writer := b.mount()
		b.prepare(n, func(i int) error {
			if i%dirSize == 0 { // a new directory is cached, so its creates read nothing
				if err := unix.Mkdir(file(writer, i/dirSize), 0o755); err != nil {
					return err
				}
			}
			return unix.Mknod(path(writer, i), unix.S_IFREG|0o644, 0)
		})
		b.unmount(writer)

		// Each operation gets a new mount, and random files that no other operation has used.
		const sample = 2000
		unused := shuffled(n)
		for _, op := range []struct {
			name string
			call func(path string) error
		}{
			{"stat", stat},
			{"open", func(path string) error { return openAndClose(path, unix.O_RDONLY) }},
			{"create", func(path string) error { return create(path + ".new") }},
			{"link", func(path string) error { return unix.Link(path, path+".link") }},
			{"unlink", unix.Unlink},
		} {
			root := b.mount()
			b.measure(op.name, sample, func(i int) error { return op.call(path(root, unused[i])) })
			b.unmount(root)
			unused = unused[sample:]
		}
	}
}
