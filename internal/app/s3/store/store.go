// Package store shows directories as S3 buckets. It has S3's rules for objects and none of its wire
// format, which is in the module s3. docs/internals/s3.md gives the invariants GW1 to GW8.
//
// A Store is shared. Each request opens a Bucket with its user's credentials. Start at put.go and
// draft.go, then read object.go for ETags, list.go and multipart.go.
//
// The client's caches keep the strings that they are given, so those must never change.
package store

import (
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// What fails a request, besides an errno such as EACCES or EDQUOT.
var (
	ErrNoBucket     = errors.New("no such bucket")
	ErrNoKey        = errors.New("no such key")
	ErrNoUpload     = errors.New("no such upload")
	ErrBadKey       = errors.New("the key is no valid path")
	ErrKeyTooLong   = errors.New("the key or one of its components is too long")
	ErrIsDir        = errors.New("the key names a directory")
	ErrParentIsFile = errors.New("a prefix of the key names a file")
	ErrDirWithData  = errors.New("a key that ends in a slash can have no data")
	ErrDirStays     = errors.New("only a mount can remove this directory")
	ErrBodyLength   = errors.New("the body has not the length that was announced")
	ErrBadMetadata  = errors.New("metadata must be UTF-8 without control characters")
	ErrPartOrder    = errors.New("the parts are not in ascending order")
	ErrManyUploads  = fmt.Errorf("a user can have at most %d unfinished uploads", maxUploads)
	// ErrContended means that others kept changing the names that a request needs. It may be repeated.
	ErrContended = errors.New("the key is changing too fast")
)

// Store serves all buckets through one session.
type Store struct {
	Registry *registry.Registry

	session *vfs.Session
	log     zerolog.Logger
	id      string // of this process
	dirs    *sortedDirs
	seen    sightings
	strays  chan stray

	lockOwners  atomic.Uint64
	copiedBytes atomic.Uint64
	expired     atomic.Uint64
}

// New returns a store. The session must not be asynchronous: a read could then show an upload that
// no rank knows of, and that would vanish with the gateway.
func New(s *vfs.Session, log zerolog.Logger) (*Store, error) {
	r, err := registry.Open(s)
	if err != nil {
		return nil, err
	}
	return &Store{Registry: r, session: s, log: log, id: rand.Text(), dirs: newSortedDirs(), strays: make(chan stray, maxStrays)}, nil
}

// Counts are totals since the store was made.
type Counts struct {
	CopiedBytes uint64 // by completions of multipart uploads
	SortedNames uint64 // read from directories for listings
	Expired     uint64 // abandoned uploads that were removed
}

// Counts returns the present ones.
func (s *Store) Counts() Counts {
	return Counts{CopiedBytes: s.copiedBytes.Load(), SortedNames: s.dirs.read.Load(), Expired: s.expired.Load()}
}

// Bucket is a bucket as one user sees it, during one request. It is not safe for concurrent use.
type Bucket struct {
	c     *vfs.Call
	store *Store
	name  string
	life  uint64 // of the client, when the request began
	umask uint32

	requester Requester
	made      map[wire.Ino]bool // the directories of its key that the request has made
	lostRaces int               // in an attempt: how many came before it
}

// Open finds a bucket's directory as the user would on a mount. Close must follow.
func (s *Store) Open(name string, creds perm.Creds) (*Bucket, error) {
	named, err := s.Registry.Bucket(name)
	if errors.Is(err, registry.ErrNotFound) {
		return nil, ErrNoBucket
	}
	if err != nil {
		return nil, err
	}
	c, err := s.session.BeginAs("s3", creds)
	if err != nil {
		return nil, err
	}
	c.HideRecords()
	// With a link on the way, the owner of a parent directory could point the bucket anywhere.
	dir, err := c.ResolveDir(named.Path)
	if err == nil {
		err = c.May(dir.Ino, vfs.Search)
	}
	if err != nil {
		c.End()
		if leadsNowhere(err) || errors.Is(err, syscall.ESTALE) {
			return nil, ErrNoBucket
		}
		return nil, err
	}
	c.Confine(dir)
	b := &Bucket{c: c, store: s, name: name, life: c.Client.Life(), umask: c.Umask, requester: patient{}, made: map[wire.Ino]bool{}}
	if named.Umask != nil {
		b.umask = uint32(*named.Umask)
	}
	return b, nil
}

// Close ends the request.
func (b *Bucket) Close() { b.c.End() }

// errRaced makes retry look at the names again.
var errRaced = errors.New("a name has changed meanwhile")

// retry runs op until no other client removes or replaces what it has looked up.
func retry(op func() error) error {
	const maxTries = 64
	for range maxTries {
		err := op()
		if !errors.Is(err, errRaced) && !errors.Is(err, syscall.ESTALE) && !errors.Is(err, syscall.ECANCELED) {
			return err
		}
	}
	return ErrContended
}

// attempt is retry for an op whose inodes are not needed afterwards. Attempts may run concurrently.
func (b *Bucket) attempt(op func(*Bucket) error) error {
	tries := 0
	return retry(func() error {
		return b.c.Step(func(c *vfs.Call) error {
			step := *b
			step.c = c
			step.lostRaces = tries
			tries++
			return op(&step)
		})
	})
}

// raced is for the result of a change, whose names had been looked up.
func raced(err error) error {
	if errors.Is(err, syscall.ENOENT) {
		return errRaced
	}
	return err
}

// leadsNowhere reports whether a path has failed because nothing is there, within the bucket.
func leadsNowhere(err error) bool {
	return errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP) ||
		errors.Is(err, syscall.EXDEV) || errors.Is(err, syscall.ENAMETOOLONG)
}

// sync makes the request's changes of names and xattrs durable (GW1).
func (b *Bucket) sync() error { return b.c.Client.AwaitJournals(b.c.K, b.life) }

// writable refuses a change in or of n that no permission could allow.
func (b *Bucket) writable(n *vfs.Node) error {
	if b.c.ReadOnly || client.InSnapshot(n.Ino) { // in .snap, mkdir and rmdir would take and delete snapshots
		return syscall.EROFS
	}
	flags, err := b.c.Client.FlagsOf(b.c.K, n.Ino)
	if err == nil && flags != 0 { // an append-only directory would keep the temporary name
		return syscall.EPERM
	}
	return err
}

// mayChange checks the right to change the entries of dir.
func (b *Bucket) mayChange(dir *vfs.Node) error {
	if err := b.writable(dir); err != nil {
		return err
	}
	return b.c.MayChange(dir)
}
