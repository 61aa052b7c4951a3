package encryption

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/blockdev"
	"github.com/capstan-fs/capstan/internal/base/luks"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/smallfile"
	"github.com/capstan-fs/capstan/internal/base/spare"
	"github.com/capstan-fs/capstan/wire"
)

const (
	deviceFile   = "device.json"
	deviceFormat = 1
	// siteDeviceFile is empty, and says that the site's own dm-crypt protects the raw disk. The store
	// cannot tell that while it is locked.
	siteDeviceFile = "device.site"

	// subsystemPrefix and the cluster's UUID mark a volume as ours. Its label is the OSD's name.
	subsystemPrefix = "capstan-"

	minDeviceBytes = 64<<20 + luks.HeaderBytes
)

// deviceRecord ties a data directory to the LUKS2 volume on its raw disk. It precedes the volume.
type deviceRecord struct {
	Format int    `json:"format"`
	UUID   string `json:"uuid"`  // of the volume; empty: there is no record
	Path   string `json:"path"`  // where the disk was last found
	Bytes  int64  `json:"bytes"` // of the disk
	Ready  bool   `json:"ready"` // it may hold data, so it is never formatted again
}

func readDeviceRecord(dir string) (r deviceRecord, _ error) {
	path := filepath.Join(dir, deviceFile)
	text, err := smallfile.Read(path, 1)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	} else if err != nil {
		return r, err
	}
	if err := json.Unmarshal(text, &r); err != nil {
		return r, fmt.Errorf("%s is damaged: %w", path, err)
	}
	if r.Format != deviceFormat {
		return r, fmt.Errorf("%s has format %d, and this program reads format %d", path, r.Format, deviceFormat)
	}
	return r, nil
}

func (r deviceRecord) save(dir string) error {
	r.Format = deviceFormat
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	path := filepath.Join(dir, deviceFile)
	if err := atomicfile.Write(path, append(text, '\n'), 0o644); err != nil {
		return err
	}
	return spare.Keep(path)
}

func (r deviceRecord) mapping() string { return "capstan-" + r.UUID }

func (r deviceRecord) isAt(path string) bool {
	header, err := luks.ReadHeader(path)
	return err == nil && header.UUID == r.UUID
}

// locate finds the volume, whose disk may have another name since the last boot.
func (r deviceRecord) locate() (string, error) {
	if r.isAt(r.Path) {
		return r.Path, nil
	}
	others, err := blockdev.WithSize(r.Bytes)
	if err != nil {
		return "", err
	}
	var found []string
	for _, path := range others {
		if r.isAt(path) {
			found = append(found, path)
		}
	}
	switch len(found) {
	case 0:
		return "", fmt.Errorf("its device, the LUKS volume %s, was not found at %s or elsewhere; attach it. "+
			"A replacement disk needs an empty data directory", r.UUID, r.Path)
	case 1:
		return found[0], nil
	}
	return "", fmt.Errorf("%s carry the same label; name the right one in osd_device", strings.Join(found, " and "))
}

func (r deviceRecord) open(ctx context.Context, k *keys) error {
	path, err := r.locate()
	if err != nil {
		return err
	}
	return luks.Open(ctx, path, r.mapping(), k.device)
}

func (r deviceRecord) close() error { return luks.Close(context.Background(), r.mapping()) }

// OpenDevice returns the device for an OSD's store, given the setting osd_device. That is the plain
// text of a LUKS2 volume if the directory has one, or if the store is new and is to be encrypted.
func (s *Store) OpenDevice(ctx context.Context, path string) (string, error) {
	r, err := readDeviceRecord(s.dir)
	switch {
	case err != nil:
		return "", err
	case r.UUID != "" && s.keys == nil:
		return "", fmt.Errorf("the disk of %s is encrypted, and the key file %s is missing: put that back", s.dir, s.keyPath())
	case r.Ready:
		return luks.MappedPath(r.mapping()), s.reopenVolume(ctx, r, path)
	case r.UUID != "":
		r.Path = cmp.Or(path, r.Path)
	default:
		if needed, err := s.needsVolume(path); err != nil || !needed {
			return path, err
		}
		var id wire.UUID
		_, _ = rand.Read(id[:]) // documented never to fail
		r = deviceRecord{UUID: id.String(), Path: path}
	}
	return luks.MappedPath(r.mapping()), s.makeVolume(ctx, r)
}

func (s *Store) needsVolume(path string) (bool, error) {
	if path == "" || !s.wanted() {
		return false, nil
	}
	method, err := methodOf(path) // a store that has data finds a renamed disk by itself
	if marker := filepath.Join(s.dir, siteDeviceFile); err == nil && method == DMCrypt && !exists(marker) {
		return false, atomicfile.Write(marker, nil, 0o600)
	}
	if blank, err := isBlank(s.inner); err != nil || !blank {
		return false, err
	}
	return method == None, err
}

func (s *Store) reopenVolume(ctx context.Context, r deviceRecord, named string) (err error) {
	was := r
	if r.isAt(named) {
		r.Path = named
	}
	if r.Path, err = r.locate(); err != nil {
		return err
	}
	d, err := blockdev.Open(r.Path, os.O_RDONLY)
	if err != nil {
		return err
	}
	r.Bytes = d.Bytes
	if err = d.Close(); err == nil && r != was {
		err = r.save(s.dir)
	}
	if err != nil {
		return err
	}
	return r.open(ctx, s.keys)
}

// makeVolume begins anew after a crash.
func (s *Store) makeVolume(ctx context.Context, r deviceRecord) error {
	if err := cmp.Or(luks.Check(), r.close()); err != nil {
		return err
	}
	if err := s.formatVolume(ctx, &r); err != nil {
		return err
	}
	if err := r.open(ctx, s.keys); err != nil {
		return err
	}
	// A new store wants a blank device, and zeros on the disk decrypt to noise.
	d, err := blockdev.Open(luks.MappedPath(r.mapping()), os.O_RDWR|os.O_EXCL)
	if err != nil {
		return err
	}
	if err := errors.Join(d.Wipe(), d.Close()); err != nil {
		return err
	}
	r.Ready = true
	return r.save(s.dir)
}

func (s *Store) formatVolume(ctx context.Context, r *deviceRecord) (err error) {
	d, err := blockdev.Open(r.Path, os.O_RDWR|os.O_EXCL)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := checkSize(d); err != nil {
		return err
	}
	if !r.isAt(r.Path) {
		if err := checkBlank(d); err != nil {
			return err
		}
	}
	r.Bytes = d.Bytes
	if err := r.save(s.dir); err != nil {
		return err
	}
	header := luks.Header{UUID: r.UUID, Label: s.data.Meta.Name, Subsystem: subsystemPrefix + s.data.Meta.Cluster}
	return luks.Format(ctx, d, header, s.keys.device)
}

func checkBlank(d *blockdev.Device) error {
	content, err := d.Content()
	if err != nil || content == "" {
		return err
	}
	return fmt.Errorf("%s holds %s; choose a blank device, or destroy its content with `capstan osd wipe %[1]s`", printable.Word(d.Name()), content)
}

func checkSize(d *blockdev.Device) error {
	if d.Bytes < minDeviceBytes {
		return fmt.Errorf("%s has %d MiB; an encrypted OSD needs at least %d MiB", d.Name(), d.Bytes>>20, minDeviceBytes>>20)
	}
	return nil
}

// CloseDevice removes the mapping of the volume in a data directory, if there is one.
func CloseDevice(dir string) error {
	r, err := readDeviceRecord(dir)
	if err != nil || r.UUID == "" {
		return err
	}
	return r.close()
}

// DiskOf returns where the encrypted disk of a data directory was last found. It is empty unless
// there is one that may hold data.
func DiskOf(dir string) string {
	if r, err := readDeviceRecord(dir); err == nil && r.Ready {
		return r.Path
	}
	return "" // OpenDevice reports a damaged record
}

// LocateDevice returns the present path of that disk.
func LocateDevice(dir string) (string, error) {
	r, err := readDeviceRecord(dir)
	if err != nil {
		return "", err
	}
	return r.locate()
}

// OwnerOf reads the names of the OSD and the cluster from an encrypted disk.
func OwnerOf(device string) (name, cluster string, isOurs bool) {
	header, err := luks.ReadHeader(device)
	cluster, isOurs = strings.CutPrefix(header.Subsystem, subsystemPrefix)
	return header.Label, cluster, err == nil && isOurs
}

// eraseVolume blanks the disk of a data directory, if it has one and that is attached.
func eraseVolume(dir string) error {
	r, err := readDeviceRecord(dir)
	if err != nil || r.UUID == "" {
		return err
	}
	if err := r.close(); err != nil {
		return err
	}
	if path, err := r.locate(); err == nil {
		_, err = eraseDevice(path)
		return err
	}
	return nil
}

func eraseDevice(path string) (discarded bool, _ error) {
	d, err := blockdev.Open(path, os.O_RDWR|os.O_EXCL)
	if err != nil {
		return false, err
	}
	discarded, err = d.Erase()
	return discarded, errors.Join(err, d.Close())
}
