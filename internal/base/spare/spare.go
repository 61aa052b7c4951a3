package spare

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"unicode/utf8"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/repairlog"
)

// A Check fails for content that no program would have written. It must accept newer formats, because
// its error comes with the advice to return to the spare.
type Check func(content []byte) error

// JSON is the Check of a JSON file.
func JSON(content []byte) error { return json.Unmarshal(content, new(map[string]any)) }

// version is a file as it was read.
type version struct {
	content []byte
	mode    fs.FileMode
	stamp   stamp
}

func readVersion(path string) (version, error) {
	f, err := os.Open(path)
	if err != nil {
		return version{}, err
	}
	content, readErr := io.ReadAll(io.LimitReader(f, maxFileMiB<<20))
	info, err := f.Stat() // afterwards, so that an edit in between shows
	if err := errors.Join(readErr, err, f.Close()); err != nil {
		return version{}, err
	}
	stat := info.Sys().(*syscall.Stat_t)
	return version{content, info.Mode().Perm(), stamp{stat.Ino, stat.Ctim.Nano()}}, nil
}

// damageOf says why a file is to be restored from r. It is empty if somebody may have written the file so.
func (r *record) damageOf(v version, valid bool) string {
	switch known := slices.Index(r.Stamps, v.stamp); {
	case bytes.Equal(v.content, r.Content):
	case known > 0:
		return "had gone back to an older version"
	case known == 0 && len(v.content) < len(r.Content):
		return "was cut"
	case known == 0 && len(v.content) == len(r.Content): // an append within one tick keeps the stamp too
		return "was garbled"
	case !valid && len(v.content) == 0:
		return "was empty"
	case !valid && (bytes.IndexByte(v.content, 0) >= 0 || !utf8.Valid(v.content)):
		return "was garbled"
	}
	return ""
}

// Mend restores a damaged file, and otherwise brings its spare up to date. Without a usable spare it
// leaves a missing or invalid file for its reader to report. The caller must own the directory.
func Mend(path string, check Check) error {
	saved, savedErr := readRecord(path)
	v, err := readVersion(path)
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case saved != nil && missing:
		return restore(path, saved, "was missing")
	case saved != nil && errors.Is(err, syscall.EIO):
		return restore(path, saved, "was unreadable")
	case missing:
		return nil
	case err != nil:
		return err
	}
	invalid := check(v.content)
	if saved == nil {
		return replaceSpare(path, v, invalid, savedErr)
	}
	if damage := saved.damageOf(v, invalid == nil); damage != "" {
		return restore(path, saved, damage)
	}
	if invalid != nil && !bytes.Equal(v.content, saved.Content) {
		return fmt.Errorf("%s: %w; correct it, or go back to its last good version with `mv %[1]s %[1]s.bad`", printable.Word(path), invalid)
	}
	return save(path, v, saved)
}

// replaceSpare gives a valid file a spare, in place of one that could not be read.
func replaceSpare(path string, v version, invalid, savedErr error) error {
	if invalid != nil {
		return nil
	}
	if !errors.Is(savedErr, fs.ErrNotExist) {
		text := fmt.Sprintf("%s was damaged (%v), and was written again", PathOf(path), savedErr)
		if err := repairlog.Add(filepath.Dir(path), text); err != nil {
			return err
		}
	}
	return save(path, v, nil)
}

func restore(path string, saved *record, damage string) error {
	if err := repairlog.Add(filepath.Dir(path), fmt.Sprintf("%s %s, and was restored from its spare", path, damage)); err != nil {
		return fmt.Errorf("%s %s: %w", path, damage, err)
	}
	if err := atomicfile.Write(path, saved.Content, saved.Mode); err != nil {
		return fmt.Errorf("%s %s: restore it: %w", path, damage, err)
	}
	return Keep(path)
}

// Keep copies a file that the caller has just written to its spare.
func Keep(path string) error {
	saved, _ := readRecord(path) // a bad one is replaced, and only its earlier stamps are lost
	v, err := readVersion(path)
	if err != nil {
		return err
	}
	return save(path, v, saved)
}

// Refresh is Keep for a file that may not be meant to have a spare.
func Refresh(path string) error {
	if _, err := os.Lstat(PathOf(path)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return Keep(path)
}

// save makes v the content of the spare. A server must start on a full disk, so it then does without one.
func save(path string, v version, old *record) error {
	r := record{Format: recordFormat, Content: v.content, Mode: v.mode, Stamps: []stamp{v.stamp}}
	if old != nil {
		same := bytes.Equal(old.Content, v.content)
		if same && old.Stamps[0] == v.stamp {
			return nil
		}
		r.Stamps = append(r.Stamps, old.Stamps[:min(len(old.Stamps), maxStamps-1)]...)
	}
	err := r.write(path)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return Drop(path)
	}
	return err
}

// Drop durably removes the spare of a file. Call it before removing the file, which Mend would restore.
func Drop(path string) error {
	if err := os.Remove(PathOf(path)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
