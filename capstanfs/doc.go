// Package capstanfs uses a Capstan file system from a Go program, without a mount.
//
// The methods of [FS] and [File] behave like those of package os with the same names, and return
// the same errors. All may be called concurrently. They are coherent with every mount and every
// other FS, and they wait while the cluster is unavailable.
//
// Paths and the targets of symbolic links are resolved as after chroot(2) to the root of the FS.
// Permissions are checked against the user, groups and capabilities that the process had when it
// connected. Its umask of that time applies.
//
// Connect takes the configuration file of a mount, with its key if the cluster uses TLS.
// Options.Root, or else the path of the key, becomes "/". Writes are buffered as on a mount, and
// Sync makes them durable.
//
// # Differences from package os
//
//   - There is no working directory. Relative paths and absolute symbolic links start at the root
//     of the FS, so a link to /mnt/a/f does not lead where it does on a mount.
//   - The library checks permissions itself. Only a restricted key limits a program that you do not
//     trust.
//   - Calls have no deadline. They wait while the cluster is unavailable, until FS.Close gives up.
//   - There are no file locks or mappings. Devices, FIFOs and sockets cannot be opened.
//   - RemoveAll refuses the root and a path that ends in "..".
//   - os.SameFile does not know the library's files. Compare the Ino of Sys().
//
// # What can go wrong
//
// If the program exits without [FS.Close], its buffered writes and its last changes of names are
// lost. Other clients wait for its files until it is evicted.
//
// A call fails with EIO if the session was evicted, for example after the process was stopped for a
// long time, and another client has changed or locked the file. The library reconnects by itself.
// The next [FS.Sync] reports the loss, once. Until then the program cannot delete or overwrite older
// files, since they may be the originals of what is lost. After that Sync, open the file again, and
// write what was not synced.
package capstanfs
