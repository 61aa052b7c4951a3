package store

import (
	"crypto/rand"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/capstan-fs/capstan/wire"
)

const (
	// TempPrefix begins the names of uploads in progress. No key has such a component.
	TempPrefix = ".s3tmp."

	maxNewKeyBytes = 1024 // S3's limit
	maxKeyBytes    = 4095 // files that a mount has made may lie deeper
)

// key is a valid path below a bucket's directory.
type key struct {
	text string
	dirs []string
	name string // empty if the key ends in a slash, and so names the last of dirs
}

func parseKey(text string) (key, error) {
	if len(text) > maxKeyBytes {
		return key{}, ErrKeyTooLong
	}
	components := strings.Split(text, "/")
	last := len(components) - 1
	for i, name := range components {
		switch {
		case name == "" && i == last && i > 0:
		case len(name) > wire.MaxName:
			return key{}, ErrKeyTooLong
		case name == "" || name == "." || name == ".." || strings.ContainsRune(name, 0):
			return key{}, fmt.Errorf(`%w: it has a NUL, or a component that is empty, "." or ".."`, ErrBadKey)
		case strings.HasPrefix(name, TempPrefix):
			return key{}, fmt.Errorf("%w: names that begin with %s are reserved", ErrBadKey, TempPrefix)
		}
	}
	return key{text: text, dirs: components[:last], name: components[last]}, nil
}

// parseNewKey is parseKey for an object that is to be written.
func parseNewKey(text string) (key, error) {
	k, err := parseKey(text)
	switch {
	case err != nil:
		return key{}, err
	case len(text) > maxNewKeyBytes:
		return key{}, ErrKeyTooLong
	case !utf8.ValidString(text):
		return key{}, fmt.Errorf("%w: it is not UTF-8", ErrBadKey)
	case k.name == wire.SnapDirName || slices.Contains(k.dirs, wire.SnapDirName):
		return key{}, syscall.EROFS
	}
	return k, nil
}

func (k key) isDir() bool { return k.name == "" }

// newID returns a name for an upload. Later ones sort after earlier ones.
func newID() string { return fmt.Sprintf("%016x%s", time.Now().UnixNano(), rand.Text()[:16]) }

var validID = regexp.MustCompile(`^[0-9a-f]{16}[A-Z2-7]{16}$`).MatchString
