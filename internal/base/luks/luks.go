// Package luks formats and opens LUKS2 volumes through the program cryptsetup.
package luks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/blockdev"
)

const (
	// HeaderBytes is the space before the data. It has room for 15 key slots.
	HeaderBytes = 4 << 20

	magic       = "LUKS\xba\xbe\x00\x02"
	sectorBytes = 512 // the fields of Header lie in the first sector
	pageBytes   = 4096
)

// Header is the public part of a volume's header. Label and Subsystem have at most 47 bytes.
type Header struct {
	UUID      string
	Label     string
	Subsystem string
}

// ErrNoHeader is returned for a device that is not a LUKS2 volume.
var ErrNoHeader = errors.New("no LUKS2 header")

// ReadHeader also works on a device that is in use, and without cryptsetup.
func ReadHeader(path string) (Header, error) {
	d, err := blockdev.Open(path, os.O_RDONLY)
	if err != nil {
		return Header{}, err
	}
	b := make([]byte, sectorBytes)
	_, err = d.ReadAt(b, 0)
	if err = errors.Join(err, d.Close()); err != nil {
		return Header{}, fmt.Errorf("read %s: %w", path, err)
	}
	if !bytes.HasPrefix(b, []byte(magic)) {
		return Header{}, fmt.Errorf("%s: %w", path, ErrNoHeader)
	}
	// The offsets are those of struct luks2_hdr_disk.
	return Header{
		Label:     unix.ByteSliceToString(b[24:72]),
		UUID:      unix.ByteSliceToString(b[168:208]),
		Subsystem: unix.ByteSliceToString(b[208:256]),
	}, nil
}

// Format writes a header with one key slot for passphrase, which must be random. The first sector
// is durable before any other. So after a crash the device is unchanged, or ReadHeader returns h.
func Format(ctx context.Context, d *blockdev.Device, h Header, passphrase []byte) error {
	header, err := newHeader(ctx, h, d.Bytes, passphrase)
	if err != nil {
		return err
	}
	for _, part := range [][2]int{{0, sectorBytes}, {sectorBytes, HeaderBytes}} {
		if _, err := d.WriteAt(header[part[0]:part[1]], int64(part[0])); err != nil {
			return err
		}
		if err := d.Sync(); err != nil {
			return err
		}
	}
	return nil
}

// newHeader lets cryptsetup format a file in memory. The header does not record the volume's size.
func newHeader(ctx context.Context, h Header, deviceBytes int64, passphrase []byte) (header []byte, err error) {
	fd, err := unix.MemfdCreate("luks-header", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	f := os.NewFile(uintptr(fd), "luks-header")
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := f.Truncate(2 * HeaderBytes); err != nil {
		return nil, err
	}
	sector := pageBytes // an eighth of the cipher's calls
	if deviceBytes%pageBytes != 0 {
		sector = sectorBytes
	}
	cmd := cryptsetup(ctx, passphrase, "luksFormat", "--type=luks2", "--cipher=aes-xts-plain64", "--key-size=512",
		"--pbkdf=pbkdf2", "--pbkdf-force-iterations=1000", // a random passphrase needs no stretching
		"--sector-size="+strconv.Itoa(sector), "--offset="+strconv.Itoa(HeaderBytes/sectorBytes),
		"--uuid="+h.UUID, "--label="+h.Label, "--subsystem="+h.Subsystem, "/proc/self/fd/3")
	cmd.ExtraFiles = []*os.File{f}
	if err := run(cmd); err != nil {
		return nil, err
	}
	return io.ReadAll(io.NewSectionReader(f, 0, HeaderBytes))
}

// MappedPath is the device that shows the plain text of an open volume.
func MappedPath(name string) string { return "/dev/mapper/" + name }

// Open maps the volume on device to MappedPath(name). It replaces an unused mapping of that name,
// which may lead to a disk that has been pulled since.
func Open(ctx context.Context, device, name string, passphrase []byte) error {
	if err := Close(ctx, name); err != nil {
		return err
	}
	open := func(path string) error { return run(cryptsetup(ctx, passphrase, "open", "--type=luks2", path, name)) }
	refusal := open(device)
	if refusal == nil {
		return nil
	}
	view, err := wholePagesOf(device)
	if view == nil {
		return errors.Join(refusal, err)
	}
	return errors.Join(open(view.Name()), view.Close())
}

// Close removes a mapping, if there is one. It fails if that is in use.
func Close(ctx context.Context, name string) error {
	if _, err := os.Lstat(MappedPath(name)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return run(cryptsetup(ctx, nil, "close", name))
}

// Check fails if this process plainly cannot open a volume.
func Check() error {
	if _, err := exec.LookPath(program()); err != nil {
		return errors.New("encrypting a raw disk needs the program cryptsetup: install it")
	}
	if os.Geteuid() != 0 {
		return errors.New("encrypting a raw disk needs root: give the OSD a directory instead")
	}
	control, err := os.OpenFile(MappedPath("control"), os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("encrypting a raw disk needs the kernel's dm-crypt (modprobe dm-crypt): %w", err)
	}
	return control.Close()
}

// program also looks where the PATH of a cron job or a container may not lead.
func program() string {
	if path, err := exec.LookPath("cryptsetup"); err == nil {
		return path
	}
	return "/usr/sbin/cryptsetup"
}

func cryptsetup(ctx context.Context, passphrase []byte, args ...string) *exec.Cmd {
	args = append(args, "--batch-mode")
	if passphrase != nil {
		args = append(args, "--key-file=-")
	}
	cmd := exec.CommandContext(ctx, program(), args...)
	cmd.Stdin = bytes.NewReader(passphrase)
	return cmd
}

func run(cmd *exec.Cmd) error {
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("cryptsetup %s: %w: %s", cmd.Args[1], err, strings.Join(strings.Fields(string(said)), " "))
	}
	return nil
}
