package scratch

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/accounts"
)

const (
	maxOwners = 1 << 17
	// maxBuffered is how many bytes of all lists wait in memory, so that no file stays open.
	maxBuffered = 16 << 20
)

// OwnerTotals counts the files of one user that are deleted, or would be.
type OwnerTotals struct {
	UID   uint32 `json:"uid"`
	User  string `json:"user"`
	Files uint64 `json:"files"`
	Bytes uint64 `json:"bytes"`
	List  string `json:"list"` // the file that names them

	buffer []byte
}

// OwnerLists writes a list for each user, which a site can send as a warning.
type OwnerLists struct {
	dir      string
	users    *accounts.Directory
	owners   map[uint32]*OwnerTotals
	buffered int
}

// NewOwnerLists takes a directory that is empty or missing, so that no list of an earlier run is sent again.
func NewOwnerLists(dir string) (*OwnerLists, error) {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return nil, err
	}
	if entries, err := os.ReadDir(dir); err != nil {
		return nil, err
	} else if len(entries) > 0 {
		return nil, fmt.Errorf("%s is not empty: name a new directory for the lists", dir)
	}
	return &OwnerLists{dir: dir, users: accounts.Users(), owners: map[uint32]*OwnerTotals{}}, nil
}

func (l *OwnerLists) add(f File, line []byte) error {
	owner := l.owners[f.UID]
	if owner == nil {
		if len(l.owners) == maxOwners {
			return fmt.Errorf("more than %d users have such files, and cannot each get a list", maxOwners)
		}
		if err := l.begin(f.UID); err != nil {
			return err
		}
		owner = l.owners[f.UID]
	}
	owner.Files++
	owner.Bytes += f.Size
	owner.buffer = append(owner.buffer, line...)
	l.buffered += len(line)
	if l.buffered < maxBuffered {
		return nil
	}
	return l.flush()
}

// begin names a list by the user or, if that name is no file name or is taken, by the uid.
func (l *OwnerLists) begin(uid uint32) (err error) {
	user := l.users.Name(uid)
	for _, name := range []string{user, fmt.Sprint("uid-", uid)} {
		if !filepath.IsLocal(name) || filepath.Base(name) != name {
			continue
		}
		var f *os.File
		if f, err = os.OpenFile(filepath.Join(l.dir, name), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600); err == nil {
			l.owners[uid] = &OwnerTotals{UID: uid, User: user, List: f.Name()}
			return f.Close()
		}
	}
	return err
}

func (l *OwnerLists) flush() error {
	for _, owner := range l.owners {
		if len(owner.buffer) == 0 {
			continue
		}
		f, err := os.OpenFile(owner.List, os.O_APPEND|os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_, err = f.Write(owner.buffer)
		owner.buffer = nil
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	l.buffered = 0
	return nil
}

// totals returns them by bytes, largest first.
func (l *OwnerLists) totals() []*OwnerTotals {
	return slices.SortedFunc(maps.Values(l.owners), func(a, b *OwnerTotals) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.UID, b.UID))
	})
}
