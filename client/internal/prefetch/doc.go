// Package prefetch reads ahead of a program that goes through many files. It makes five guesses:
//
//   - A program that lists one directory after another will list their subdirectories.
//   - One that opens one new file after another will read the other files of their directories.
//   - One that looks up many names of a directory will look up more.
//   - One that creates numbered names will create the next (series.go).
//   - One that stats the files of its listing in turn will stat the rest (stat.go).
//
// What the first four fetch is cached under caps and leases as usual, so a wrong guess costs only work.
// They take no cap from a writer.
//
// # When it guesses
//
//   - After two listings within a second, it lists the subdirectories of each listed directory, if
//     they have at most 120 entries.
//   - After two first opens within a second, it asks for Fr, Fc and inline data with each lookup
//     and listing, so that an open needs no request. It also reads the other files of up to 1 MiB
//     in each directory where a file is opened.
//   - After lookups of three uncached names of a directory, and of 1 in 32 of its entries, it lists
//     that directory, unless a rank has recalled caps in the last 30 s.
//   - After three creates of evenly numbered names, in a directory that others change too, it sends
//     the lookup of the next name with each create.
//
// The client lists only directories on which it holds Fs. A listing brings the caps that need no
// revoke, and data is read only under those. If the rank has delegated a directory meanwhile, it
// refuses the request (`ReqPrefetch`) and leaves the delegation alone.
//
// # Files that others are writing
//
// A stat has to pause the file's writers, and no cap lasts beside them. When the thread that has
// listed a directory stats two such files in order, as `ls -l` does, the client asks for the next
// 32 at once, and for 32 more whenever the program reaches the first of a batch. The rank keeps the
// rdlocks of each after its reply, for as long as the program should need and at most 50 ms. The
// client uses the reply for that time, counted from its request, so each stat is still exact.
//
// This is the only guess that delays writers. A file is held for at most a tenth of the time, and a
// rank holds 256 files at most.
//
// # Limits
//
// Two windows limit what has been fetched and is still unused: one to at most 4096 rows of
// listings, and one to at most 32 MiB of file data. Each widens by what the program uses. It
// narrows by what stays unused for 5 s, and that data is dropped. So a program for which the
// guesses are wrong soon gets few of them.
//
// The bytes are part of the read cache, and shrink with it. Entries are fetched in the order of
// their listing. A program that goes through a large directory in another order gains little.
// `capstan_mount_prefetch_bytes_total` shows how good the guesses are.
package prefetch
