package mount

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/wire"
)

// Options is a parsed -o list. Kernel holds the options that are passed on to the FUSE mount.
type Options struct {
	Conf   string // conf=FILE
	Log    string // log=FILE, of a mount in the background
	Subdir string // subdir=PATH: this directory of the volume is mounted, not its root
	Kernel string
	Cache  Cache

	Remount bool // change the flags of an existing mount
	Restart bool // the guard starts a successor if the mount process dies
	Startup Startup
	Skipped string // the unknown options of a sloppy list
}

// ParseOptions parses a -o list. It skips options meant for mount(8), fstab and systemd. An unknown
// option is an error unless sloppy is set (mount -s).
func ParseOptions(list string, sloppy bool) (o Options, err error) {
	var rest []string
	words := fuse.SplitOptions(list)
	o.Remount = slices.Contains(words, "remount")
	for _, s := range words {
		key, val, has := strings.Cut(s, "=")
		startup, err := o.Startup.parse(s)
		if err != nil {
			return o, err
		}
		if other := slices.IndexFunc(words, func(w string) bool { return w != s && strings.HasPrefix(w, key+"=") }); other >= 0 && has && !isFstabOption(key) && !o.Remount {
			return o, fmt.Errorf("mount options %q and %q contradict each other", s, words[other])
		}
		switch {
		case startup:
		case s == "conf=" || s == "subdir=": // an unset variable would mount another cluster, or the root
			return o, fmt.Errorf("mount option %q has no value: give one, or leave the option out", s)
		case key == "conf" && has:
			o.Conf = val
		case key == "log" && has:
			o.Log = val
		case key == "subdir" && has:
			if o.Subdir, err = CleanSubdir(val); err != nil {
				return o, err
			}
		case key == "cache_dir" || key == "cache_size":
			if err := o.Cache.Set(key, val); err != nil {
				return o, fmt.Errorf("mount option %w", err)
			}
		case s == "restart":
			o.Restart = true
		case s == "" || isFstabOption(key):
		case o.Remount && (s == "remount" || key == "user_id" || key == "group_id" || s == "seclabel"): // mount(8) repeats the mount table
		default:
			if err := fuse.CheckOptions(s); err != nil {
				if sloppy {
					o.Skipped = strings.TrimPrefix(o.Skipped+","+s, ",")
					continue
				}
				return o, err
			}
			rest = append(rest, s)
		}
	}
	o.Kernel = strings.Join(rest, ",")
	return o, o.Cache.Check()
}

// isFstabOption reports whether an option concerns only mount(8) or systemd.
func isFstabOption(key string) bool {
	switch key {
	case "auto", "noauto", "nofail", "fail", "user", "nouser", "users", "owner", "group", "comment", "_netdev", "loud", "silent":
		return true
	}
	return strings.HasPrefix(key, "x-") || strings.HasPrefix(key, "X-")
}

// CleanSubdir returns p relative to the volume's root, which is "". It refuses "..", so that no
// path leaves the volume.
func CleanSubdir(p string) (string, error) {
	for _, name := range strings.Split(p, "/") {
		if name == ".." {
			return "", fmt.Errorf("sub-directory %q must not contain a .. component", p)
		}
	}
	return strings.TrimPrefix(path.Clean("/"+p), "/"), nil
}

// withDefaults adds the options that root's mounts for all users get unless they say otherwise. They are
// written out so that a successor serves the connection in the same way.
func withDefaults(list string, id *wire.Identity) string {
	options := fuse.SplitOptions(list)
	if os.Geteuid() != 0 || !slices.Contains(options, "allow_other") {
		return list
	}
	undecided := func(on, off string) bool { return !slices.Contains(options, on) && !slices.Contains(options, off) }
	isVolume := id != nil && id.Path != "" && id.Path != "/" && !id.RootSquash
	if isVolume && undecided("idmap", "noidmap") { // containers need it
		list += ",idmap"
	}
	return list
}
