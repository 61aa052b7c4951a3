package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// helperNames are what mount(8) looks for in /sbin: `mount -t fuse.capstan` the first,
// `mount -t capstan` the second. Links to this program under these names are the helper.
var helperNames = []string{"mount.fuse.capstan", "mount.capstan"}

func isMountHelper(argv0 string) bool { return slices.Contains(helperNames, filepath.Base(argv0)) }

// Exit statuses of a helper, as in mount(8).
const (
	mountOK    = 0
	mountUsage = 1
	mountFails = 32
)

// helperArgs is what mount(8) hands to a helper: SOURCE DIR [-sfnv] [-o OPTIONS] [-t TYPE].
type helperArgs struct {
	source, dir string
	options     []string
	fake        bool // -f: everything but the mount
	sloppy      bool // -s: pass over options that nobody knows
	verbose     bool
}

func parseHelperArgs(args []string) (h helperArgs, err error) {
	var words []string
	for i := 0; i < len(args); i++ {
		a := args[i]
		if len(a) < 2 || a[0] != '-' {
			words = append(words, a)
			continue
		}
		for j := 1; j < len(a); j++ {
			switch a[j] {
			case 'f':
				h.fake = true
			case 's':
				h.sloppy = true
			case 'v':
				h.verbose = true
			case 'n': // there is no /etc/mtab to write to
			case 'o', 't':
				val := a[j+1:]
				if val == "" {
					if i++; i == len(args) {
						return h, fmt.Errorf("-%c wants a value", a[j])
					}
					val = args[i]
				}
				if a[j] == 'o' {
					h.options = append(h.options, val)
				}
				j = len(a)
			default:
				return h, fmt.Errorf("unknown flag -%c", a[j])
			}
		}
	}
	if len(words) != 2 {
		return h, fmt.Errorf("usage: %s SOURCE DIR [-sfnv] [-o OPTIONS]", helperNames[0])
	}
	h.source, h.dir = words[0], words[1]
	return h, nil
}

// sourceConf reads a source: CONF[:/SUBDIR], where CONF is a configuration file or, as in
// "capstan", a name that no file has, for the one that is found without.
func sourceConf(source string) (confPath, subdir string, err error) {
	name, sub, has := strings.Cut(source, ":/")
	if has {
		if subdir, err = mount.CleanSubdir(sub); err != nil {
			return "", "", err
		}
	}
	if fi, err := os.Stat(name); strings.Contains(name, "/") || err == nil && fi.Mode().IsRegular() {
		return name, subdir, nil
	}
	return "", subdir, nil
}

// mountHelper is mount(8)'s helper; it returns when the file system is there, with mount(8)'s
// statuses.
func mountHelper(args []string) int {
	say := func(err error) { fmt.Fprintf(os.Stderr, "mount.capstan: %s\n", printable.Message(err.Error(), args)) }
	h, err := parseHelperArgs(args)
	if err != nil {
		say(err)
		return mountUsage
	}
	o, err := mount.ParseCommandOptions(h.options, h.sloppy)
	if err != nil {
		say(err)
		return mountUsage
	}
	warn := func(note string) { say(errors.New(note)) }
	if o.Skipped != "" {
		warn("ignoring unknown options: " + o.Skipped)
	}
	if o.Remount {
		if h.fake {
			return mountOK
		}
		if err := remount(context.Background(), h.dir, o, warn); err != nil {
			say(err)
			return mountFails
		}
		return mountOK
	}
	path, sub, err := sourceConf(h.source)
	if err != nil {
		say(err)
		return mountUsage
	}
	if o.Conf == "" {
		o.Conf = path
	} else if path != "" && path != o.Conf {
		warn(fmt.Sprintf("conf=%s replaces the source's %s", o.Conf, path))
	}
	if o.Subdir == "" {
		o.Subdir = sub
	} else if sub != "" && sub != o.Subdir {
		say(fmt.Errorf("the source says sub-directory /%s, subdir= says /%s", sub, o.Subdir))
		return mountUsage
	}
	f := confFlags{path: o.Conf}
	o.Startup.Overmount = true
	if _, err = f.load(); err == nil && !isMountedAs(h.dir, fsnameOf(o)) {
		err = mountSpawn(context.Background(), &f, h.dir, h.source, o, h.fake, warn)
	}
	if err != nil {
		say(err)
		return mountFails
	}
	if h.verbose {
		fmt.Printf("%s mounted on %s\n", h.source, h.dir)
	}
	return mountOK
}

func mountHelperCmd() *cobra.Command {
	var dir string
	cmd := &cobra.Command{Use: "mount-helper", Short: "Install the helper for mount(8) and /etc/fstab", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			exe, err := os.Executable()
			if err != nil {
				return err
			}
			for _, n := range append(slices.Clone(helperNames), umountHelperName) {
				p := filepath.Join(dir, n)
				if to, err := os.Readlink(p); err == nil && to == exe {
					continue
				}
				if fi, err := os.Lstat(p); err == nil && fi.Mode()&fs.ModeSymlink == 0 {
					return fmt.Errorf("%s is there already and no link: move it away first", p)
				}
				if err := os.Remove(p); err != nil && !errors.Is(err, fs.ErrNotExist) {
					return err
				}
				if err := os.Symlink(exe, p); err != nil {
					return err
				}
				fmt.Fprintf(cmd.OutOrStdout(), "%s -> %s\n", p, exe)
			}
			if _, err := fmt.Fprintf(cmd.OutOrStdout(), "now: mount -t fuse.capstan %s /mnt, and in /etc/fstab:\n%s /mnt fuse.capstan _netdev,allow_other,nofail,x-systemd.mount-timeout=0 0 0\n", conf.SystemFile, conf.SystemFile); err != nil {
				return err
			}
			return nil
		}}
	cmd.Flags().StringVar(&dir, "dir", "/sbin", "`directory` where mount(8) looks for helpers")
	return cmd
}
