package encryption

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/blockdev"
	"github.com/capstan-fs/capstan/internal/base/luks"
	"github.com/capstan-fs/capstan/internal/base/smallfile"
)

const (
	swapDir = "store.swap" // a monitor's store while it is copied, and then the plain one

	erasingFile    = "erasing" // an OSD's plain store is given up
	conversionFile = "converted.json"
)

// Conversion is what a data directory remembers of the time when it was plain.
type Conversion struct {
	Discarded bool   `json:"discarded"`    // the disks were told to forget the plain text
	CA        string `json:"ca,omitempty"` // the fingerprint of the CA whose key a monitor held then
}

func readConversion(dir string) (*Conversion, error) {
	text, err := smallfile.Read(filepath.Join(dir, conversionFile), 1)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	c := &Conversion{}
	if err := json.Unmarshal(text, c); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w", filepath.Join(dir, conversionFile), err)
	}
	return c, nil
}

func (c Conversion) save(dir string) error {
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, conversionFile), append(text, '\n'), 0o644)
}

// ConvertByCopy replaces a small plain store by an encrypted copy, if there is a source. ca is the
// fingerprint of the cluster's CA. The store is whole at every moment, also after an error.
func (s *Store) ConvertByCopy(ca string) error {
	if !s.wanted() {
		return nil
	}
	method, err := methodOf(s.inner)
	swap := filepath.Join(s.dir, swapDir)
	if err != nil || method != None && !exists(swap) {
		return err
	}
	if method == None {
		if err := s.swapInCopy(swap, ca); err != nil {
			return err
		}
	}
	if err := errors.Join(syncPath(s.dir), shred(swap)); err != nil {
		return err
	}
	return Conversion{CA: ca, Discarded: blockdev.Trim(s.dir) == nil}.save(s.dir)
}

func (s *Store) swapInCopy(swap, ca string) error {
	if err := os.RemoveAll(swap); err != nil { // an unfinished copy
		return err
	}
	err := s.MakeDir(swap)
	if err == nil {
		err = copyTree(s.inner, swap)
	}
	if err == nil {
		err = Conversion{CA: ca}.save(s.dir)
	}
	if err == nil {
		err = os.NewSyscallError("renameat2", unix.Renameat2(unix.AT_FDCWD, swap, unix.AT_FDCWD, s.inner, unix.RENAME_EXCHANGE))
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(swap))
	}
	return nil
}

// CheckDisk fails unless a raw disk that is in use could be made an encrypted one.
func CheckDisk(path string) error {
	if method, err := methodOf(path); err != nil || method != None {
		return err
	}
	d, err := blockdev.Open(path, os.O_RDONLY)
	if err != nil {
		return err
	}
	return errors.Join(luks.Check(), checkSize(d), d.Close())
}

// GiveUp decides for good that the plain store of a stopped OSD is to be erased.
func GiveUp(data *datadir.Dir) error {
	if err := data.RequireEncryption(); err != nil { // an older release would use the half-erased store
		return err
	}
	return atomicfile.Write(data.File(erasingFile), []byte("This OSD's plain store is being erased.\n"), 0o644)
}

// IsGivenUp reports whether GiveUp was called, and EraseGivenUp has not finished.
func IsGivenUp(dir string) bool { return exists(filepath.Join(dir, erasingFile)) }

// BlankedDisk returns the disk for EraseGivenUp if none has the store's label. That is the one that the
// OSD is to use, provided that an earlier attempt has blanked it. Otherwise the plain disk is not attached.
func BlankedDisk(dir, named string) (string, error) {
	if named == "" || DiskOf(dir) != "" {
		return "", nil
	}
	d, err := blockdev.Open(named, os.O_RDONLY)
	if err == nil {
		err = errors.Join(checkBlank(d), d.Close())
	}
	if err != nil {
		return "", fmt.Errorf("its plain disk is still to be erased: attach it, or a blank one: %w", err)
	}
	return named, nil
}

// EraseGivenUp empties the data directory. It first blanks the store's raw disk, if one is named.
func EraseGivenUp(dir, device string) (err error) {
	discarded := true
	if device != "" {
		if discarded, err = eraseDevice(device); err != nil {
			return err
		}
	}
	if err := eraseVolume(dir); err != nil { // of a store that somebody has copied to a plain directory
		return err
	}
	if err := empty(dir, datadir.MetaFile, erasingFile); err != nil {
		return err
	}
	trimmed := blockdev.Trim(dir) == nil
	if err := (Conversion{Discarded: discarded && trimmed}).save(dir); err != nil {
		return err
	}
	return errors.Join(os.Remove(filepath.Join(dir, erasingFile)), syncPath(dir))
}
