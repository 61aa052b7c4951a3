package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/base/changes"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/wire"
)

func watchCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "watch DIR", Short: "Print the changes that all hosts make in a directory", Args: cobra.ExactArgs(1),
		Long: `Prints a line for each change of the entries of DIR, but not of those in its subdirectories. The
first line says "watching". A line that says "gap" means that changes were missed, as in a failover:
list DIR again then. Any user who may list DIR can run this, and needs no key.`}
	asJSON := cmd.Flags().Bool("json", false, "print a line of JSON for each event")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		dir, err := os.OpenFile(args[0], os.O_RDONLY|syscall.O_DIRECTORY, 0)
		if err != nil {
			return err
		}
		p := watchPrinter{out: bufio.NewWriter(cmd.OutOrStdout()), dir: args[0], asJSON: *asJSON}
		if err := errors.Join(p.follow(cmd.Context(), int(dir.Fd())), p.out.Flush(), dir.Close()); err != nil {
			return fmt.Errorf("%s: %w", args[0], explainWatchError(err))
		}
		return nil
	}
	return cmd
}

var watchErrors = map[syscall.Errno]string{
	syscall.ENOTTY: "it is not on a Capstan mount of version 0.5.0 or later",
	syscall.ENOSYS: "its metadata daemon is older than version 0.5.0",
	syscall.EROFS:  "snapshots cannot be watched",
	syscall.ESTALE: "it has been removed",
	syscall.EMFILE: "too many watches are running on this mount",
}

func explainWatchError(err error) error {
	if errno, _ := errors.AsType[syscall.Errno](err); watchErrors[errno] != "" {
		return errors.New(watchErrors[errno])
	}
	return err
}

// changeNames has a name for each bit of wire.ChangeKinds.
var changeNames = []string{"created", "moved-to", "written", "attributes", "closed", "moved-from", "removed"}

type watchLine struct {
	Time       time.Time `json:"time"`
	Event      string    `json:"event"`
	Path       string    `json:"path"`
	PathBase64 []byte    `json:"path_base64,omitempty"` // if it is not UTF-8
	Inode      uint64    `json:"inode"`
	Directory  bool      `json:"directory"`
}

type watchPrinter struct {
	out    *bufio.Writer
	dir    string
	asJSON bool
	begun  bool
}

func (p *watchPrinter) follow(ctx context.Context, fd int) error {
	for ctx.Err() == nil {
		events, err := changes.Read(fd)
		if err != nil && !errors.Is(err, syscall.EINTR) {
			return err
		}
		for _, e := range events {
			if err := p.printEvent(e); err != nil {
				return err
			}
		}
		if err := p.out.Flush(); err != nil {
			return err
		}
	}
	return nil
}

func (p *watchPrinter) printEvent(e changes.Event) error {
	self := wire.Change{Ino: e.Watched, Type: syscall.S_IFDIR}
	switch {
	case e.Removed():
		return errors.Join(p.print("removed", self), syscall.ESTALE)
	case e.Errno == uint32(syscall.ENOSPC):
		return errors.New("the mount or the rank has too many watches")
	case e.Errno != 0:
		return syscall.Errno(e.Errno)
	case e.Gap && p.begun:
		return p.print("gap", self)
	case e.Gap:
		p.begun = true
		return p.print("watching", self)
	}
	for bit, name := range changeNames {
		if p.begun && e.Change.Kinds&(1<<bit) != 0 {
			if err := p.print(name, e.Change); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *watchPrinter) print(event string, c wire.Change) error {
	line := watchLine{Time: time.Now(), Event: event, Path: filepath.Join(p.dir, c.Name), Inode: uint64(c.Ino),
		Directory: c.Type == syscall.S_IFDIR}
	if !p.asJSON {
		_, err := printable.Fprintf(p.out, "%s  %-10s  %s\n", line.Time.Format(time.TimeOnly), event, line.Path)
		return err
	}
	if !utf8.ValidString(line.Path) {
		line.PathBase64 = []byte(line.Path)
	}
	text, err := json.Marshal(line)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(p.out, "%s\n", printable.JSON(text))
	return err
}
