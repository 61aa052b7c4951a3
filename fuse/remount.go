package fuse

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// atimeModes exclude each other: the last one of a list counts.
const atimeModes = unix.MS_NOATIME | unix.MS_RELATIME | unix.MS_STRICTATIME

// SplitOptions splits a list of mount options at the commas outside double quotes.
func SplitOptions(list string) (words []string) {
	start, quoted := 0, false
	for i, r := range list {
		switch {
		case r == '"':
			quoted = !quoted
		case r == ',' && !quoted:
			words, start = append(words, list[start:i]), i+1
		}
	}
	return append(words, list[start:])
}

// labelOptions are the SELinux options for the kernel. Without SELinux it would refuse them, so
// they are left out, as mount(8) does.
func (o *options) labelOptions() string {
	if _, err := os.Stat("/sys/fs/selinux/enforce"); err != nil || len(o.labels) == 0 {
		return ""
	}
	return "," + strings.Join(o.labels, ",")
}

// Remount replaces the flags of the mount at dir by those of the list, as mount(2) does. The
// process that serves the mount, and its other options, stay.
func Remount(dir, list string) error {
	o, err := parseOptions([]string{list})
	if err != nil {
		return err
	}
	if dir, err = filepath.Abs(dir); err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return fmt.Errorf("remount: %w", err)
	}
	info, err := mountAt(dir)
	if err != nil {
		return fmt.Errorf("remount: %w", err)
	}
	for _, word := range SplitOptions(list) {
		fixed := word == "allow_other" || strings.HasPrefix(word, "max_read=")
		if fixed && !slices.Contains(SplitOptions(info.VFSOptions), word) {
			return fmt.Errorf("remount %s: cannot add %s: unmount and mount again", dir, word)
		}
	}
	if o.flags&atimeModes == 0 && slices.Contains(SplitOptions(list), "atime") {
		o.flags |= unix.MS_RELATIME // without any mode the kernel keeps the old one
	}
	if err := unix.Mount("", dir, "", unix.MS_REMOUNT|o.flags, ""); err != nil {
		return fmt.Errorf("remount %s: %w", dir, err)
	}
	return nil
}
