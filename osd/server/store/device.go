package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/blockdev"
	"github.com/capstan-fs/capstan/internal/base/crashdisk"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/wire"
)

// A raw device replaces the block file. The log and meta.db stay in the directory.
const (
	deviceMagic = "CAPDEV\x00"
	// deviceMargin holds no data at either end, where udev would take a stored disk image for a
	// partition table or a RAID member. It is a multiple of every page size.
	deviceMargin   = 1 << 20
	minDeviceBytes = 64 << 20
)

// DeviceLabel says which store a raw device belongs to.
type DeviceLabel struct {
	Store   wire.UUID
	Cluster wire.UUID
	Owner   string // "osd.3"
}

// labelBytes is one sector, so that the label is written atomically.
const labelBytes = 512

func (l DeviceLabel) encode() []byte {
	b := make([]byte, labelBytes-4)
	copy(b, deviceMagic)
	b[7] = extendedFormat
	copy(b[8:], l.Store[:])
	copy(b[24:], l.Cluster[:])
	copy(b[40:], l.Owner)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// spareLabelAt is where the label is repeated. That is within what a wipe of any release erases.
const spareLabelAt = 512 << 10

// readLabel returns ErrNoStore if there is none. The spare counts only if nothing else has been
// put on the device, such as a partition table.
func readLabel(d *blockdev.Device) (l DeviceLabel, err error) {
	if d.Bytes < minDeviceBytes || d.Bytes > maxStoreBytes {
		return l, fmt.Errorf("%s has %d MiB; an OSD needs between %d MiB and %d TiB", d.Name(), d.Bytes>>20, minDeviceBytes>>20, maxStoreBytes>>40)
	}
	if l, err = readLabelAt(d, 0); err == nil {
		return l, nil
	}
	if second, secondErr := readLabelAt(d, spareLabelAt); secondErr == nil && !d.HasSignature() {
		return second, nil
	}
	return l, err
}

// mendLabels writes each of the two labels that differs from l, and reports whether the first did.
func mendLabels(d *blockdev.Device, l DeviceLabel) (damaged bool, _ error) {
	for _, at := range []int64{0, spareLabelAt} {
		if found, err := readLabelAt(d, at); err == nil && found == l {
			continue
		}
		damaged = damaged || at == 0
		// A whole page, which the kernel need not read first.
		if _, err := d.WriteAt(append(l.encode(), make([]byte, BlockBytes-labelBytes)...), at); err != nil {
			return damaged, err
		}
	}
	return damaged, nil
}

func readLabelAt(d *blockdev.Device, at int64) (l DeviceLabel, err error) {
	b := make([]byte, labelBytes)
	if _, err := d.ReadAt(b, at); err != nil {
		return l, err
	}
	body, sum := b[:labelBytes-4], binary.LittleEndian.Uint32(b[labelBytes-4:])
	switch {
	case string(b[:7]) != deviceMagic:
		return l, fmt.Errorf("%s: %w", d.Name(), ErrNoStore)
	case b[7] != extendedFormat:
		return l, fmt.Errorf("%w: %s has format %d, this program knows %d", ErrFormat, d.Name(), b[7], extendedFormat)
	case crc32.Checksum(body, castagnoli) != sum:
		return l, fmt.Errorf("%w: the label of %s has a bad checksum", ErrCorrupt, d.Name())
	}
	return DeviceLabel{wire.UUID(b[8:24]), wire.UUID(b[24:40]), string(bytes.TrimRight(body[40:], "\x00"))}, nil
}

// peekLabel also works on a device that is in use.
func peekLabel(path string) (DeviceLabel, error) {
	d, err := blockdev.Open(path, os.O_RDONLY)
	if err != nil {
		return DeviceLabel{}, err
	}
	l, err := readLabel(d)
	return l, errors.Join(err, d.Close())
}

// ReadDeviceLabel returns the label of a raw device. The error is ErrNoStore only if the device is
// blank and unused, so that a new OSD may take it.
func ReadDeviceLabel(path string) (DeviceLabel, error) {
	l, err := peekLabel(path)
	if errors.Is(err, ErrNoStore) {
		err = cmp.Or(checkNewDevice(path), err)
	}
	return l, err
}

func checkNewDevice(path string) error {
	d, err := blockdev.Open(path, os.O_RDWR|os.O_EXCL)
	if err != nil {
		return err
	}
	return errors.Join(checkBlank(d), d.Close())
}

func checkBlank(d *blockdev.Device) error {
	l, err := readLabel(d)
	content := fmt.Sprintf("the data of %s of cluster %v, which needs that OSD's own data directory", l.Owner, l.Cluster)
	if errors.Is(err, ErrNoStore) {
		content, err = d.Content()
	}
	if err != nil || content == "" {
		return err
	}
	return fmt.Errorf("%s holds %s; choose a blank device, or destroy its content with `capstan osd wipe %[1]s`", printable.Word(d.Name()), content)
}

// findDevice returns the path of the store's device. Device names can change at boot, so it also
// looks at the other devices of the same size.
func findDevice(sp *super, id wire.UUID, path string) (string, error) {
	l, problem := peekLabel(path)
	if problem == nil && l.Store == id {
		return path, nil
	} else if problem == nil {
		problem = fmt.Errorf("%s belongs to another store, of %s in cluster %v", path, l.Owner, l.Cluster)
	} else if errors.Is(problem, fs.ErrPermission) {
		return "", problem
	}
	others, err := blockdev.WithSize(sp.Bytes)
	if err != nil {
		return "", errors.Join(problem, err)
	}
	var found []string
	for _, other := range others {
		if l, err := peekLabel(other); err == nil && l.Store == id {
			found = append(found, other)
		}
	}
	switch len(found) {
	case 0:
		return "", fmt.Errorf("its device was not found (%v); attach it and name it in osd_device. A replacement disk needs an empty data directory", problem)
	case 1:
		return found[0], nil
	}
	return "", fmt.Errorf("%s carry the same label; name the right one in osd_device", strings.Join(found, " and "))
}

// LocateDevice returns the current path of the raw device of the store in dir.
func LocateDevice(dir string) (string, error) {
	sp, err := readSuper(crashdisk.ReadOnly(dir))
	if err != nil {
		return "", err
	}
	id, err := sp.uuid()
	if err != nil {
		return "", err
	}
	if sp.Device == "" || sp.Bytes == 0 {
		return "", fmt.Errorf("store %s has no device", dir)
	}
	return findDevice(&sp, id, sp.Device)
}

// openDevice opens the store's device exclusively, notes its path and size in sp, and returns the
// bytes for data. store.json precedes the label and has no size until the label is durable, so a
// crash never leaves a labelled device without its directory.
func (b *blockFile) openDevice(sp *super, path string, mode int) (int64, error) {
	id, err := sp.uuid()
	path = cmp.Or(path, sp.Device)
	if err == nil && sp.Bytes != 0 {
		path, err = findDevice(sp, id, path)
	}
	if err != nil {
		return 0, err
	}
	d, err := blockdev.Open(path, mode|os.O_EXCL)
	if err != nil {
		return 0, err
	}
	b.f = deviceFile{crashdisk.Wrap(d.File)}
	switch l, err := readLabel(d); {
	case d.Bytes < sp.Bytes:
		return 0, fmt.Errorf("%s has shrunk from %d to %d bytes; restore its size", path, sp.Bytes, d.Bytes)
	case err == nil && l.Store == id:
	case sp.Bytes != 0 || mode == os.O_RDONLY:
		return 0, errors.Join(fmt.Errorf("%s lacks this store's label", path), err)
	default:
		if err := writeLabel(d, sp, id); err != nil {
			return 0, err
		}
	}
	if mode == os.O_RDWR {
		l, err := readLabel(d)
		if err != nil {
			return 0, err
		}
		if b.labelMended, err = mendLabels(d, l); err != nil {
			return 0, err
		}
		if err := d.Sync(); err != nil {
			return 0, err
		}
		if f, err := d.OpenDirect(); err == nil { // buffered writes work too
			b.direct = newDirectFile(deviceFile{crashdisk.Wrap(f)}, b.f)
		}
	}
	sp.Device, sp.Bytes = path, d.Bytes
	return d.Bytes - 2*deviceMargin - BlockBytes, nil
}

func writeLabel(d *blockdev.Device, sp *super, id wire.UUID) error {
	cluster, err := hex.DecodeString(sp.Cluster)
	if err != nil {
		return fmt.Errorf("%w: %s: cluster %q", ErrCorrupt, superName, sp.Cluster)
	}
	if err := checkBlank(d); err != nil {
		return err
	}
	l := DeviceLabel{Store: id, Owner: sp.Owner}
	copy(l.Cluster[:], cluster)
	_, err = d.WriteAt(l.encode(), 0)
	return err
}

// Device is where the store found its raw device, or "" if it uses a file.
func (s *Store) Device() string { return s.o.Device }

// deviceFile is a device from deviceMargin on.
type deviceFile struct{ crashdisk.CachedFile }

func (d deviceFile) ReadAt(p []byte, off int64) (int, error) {
	return d.CachedFile.ReadAt(p, off+deviceMargin)
}

func (d deviceFile) WriteAt(p []byte, off int64) (int, error) {
	return d.CachedFile.WriteAt(p, off+deviceMargin)
}

func (d deviceFile) ReadCached(p []byte, off int64) bool {
	return d.CachedFile.ReadCached(p, off+deviceMargin)
}

func (d deviceFile) Forget(off, n int64)    { d.CachedFile.Forget(off+deviceMargin, n) }
func (d deviceFile) Punch(_, _ int64) error { return errors.ErrUnsupported }
