package conf

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/smallfile"
	"github.com/capstan-fs/capstan/internal/base/smalltoml"
	"github.com/capstan-fs/capstan/internal/base/spare"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
)

// ServerDir is the default directory of `capstan init`, `join` and `server`.
const ServerDir = "/var/lib/capstan"

// defaultFile is SystemFile, or the file of this host's server if only that exists.
func defaultFile() string {
	for _, path := range []string{SystemFile, filepath.Join(ServerDir, "capstan.conf")} {
		if _, err := os.Stat(path); err == nil || isLocked(path) {
			return path
		}
	}
	return SystemFile
}

// Defines reports whether the file has a setting, be it with the default value.
func Defines(path, name string) (bool, error) {
	text, err := smallfile.Read(path, maxFileMiB)
	if err != nil {
		return false, err
	}
	keys, err := smalltoml.Decode(string(text), &struct{}{})
	return err == nil && keys.IsDefined(name), err
}

// Update writes settings to the file that c was loaded from, and keeps the rest of its text.
func (c *Config) Update(names ...string) error {
	path, err := filepath.EvalSymlinks(c.Path)
	if err != nil {
		return err
	}
	locked, info, err := lockFile(path)
	if err != nil {
		return err
	}
	defer func() { _ = locked.Close() }() // nothing was written to it
	text, err := smallfile.Read(path, maxFileMiB)
	if err != nil {
		return err
	}
	mode := info.Mode().Perm()
	for _, name := range names {
		k, err := Lookup(name)
		if err != nil {
			return err
		}
		line := fmt.Appendf(nil, "%s = %s", name, k.text(c))
		entry := regexp.MustCompile(`(?m)^[ \t]*` + name + `\s*=\s*(\[("[^"]*"|[^\]"])*\]|"""[^"]*"""|'''[^']*'''|"[^"]*"|\S+)`)
		if k.Secret && !bytes.Contains(entry.Find(text), []byte("PRIVATE KEY")) { // a renewed key keeps its readers
			mode &= c.fileMode()
		}
		if entry.Match(text) {
			text = entry.ReplaceAllLiteral(text, line)
		} else {
			text = fmt.Appendf(text, "\n%s\n", line)
		}
	}
	if _, err := Parse(string(text)); err != nil {
		return fmt.Errorf("cannot set %s in %s: %w", strings.Join(names, ", "), path, err)
	}
	if err := atomicfile.Write(path, text, mode); err != nil {
		return err
	}
	return spare.Refresh(path)
}
