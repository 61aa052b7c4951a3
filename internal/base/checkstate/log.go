package checkstate

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// The file is the magic and then records. A record is its length (4 bytes), its CRC-32C (4), its kind (1)
// and its body. The length and the checksum cover the kind and the body.
const (
	magic          = "capstan fsck state 1\n"
	firstRecord    = Place(len(magic))
	frameBytes     = 8
	maxRecordBytes = 32 << 20 // more than a reply of an OSD
)

const (
	kindOrigin = iota + 1
	kindPage
	kindSnapshot
)

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errTorn    = errors.New("a record is incomplete or corrupt")
)

// Place is the offset of a record. No record has the place 0.
type Place int64

type record struct {
	at   Place
	kind byte
	body []byte
}

// log is never synced. A crash of the host may cost it any of its records, which are then read again.
type log struct {
	file *os.File
	end  Place
}

// claim refuses a file that another user could have filled, since the check believes its contents.
func (l *log) claim() error {
	info, err := l.file.Stat()
	if err != nil {
		return err
	}
	if owner := info.Sys().(*syscall.Stat_t).Uid; !info.Mode().IsRegular() || int(owner) != os.Geteuid() {
		return errors.New("the state must be a regular file that belongs to you")
	}
	err = unix.Flock(int(l.file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return errors.New("another fsck uses this state")
	}
	return err
}

// recover passes the records to fn, and cuts the file at the first record that is not intact.
func (l *log) recover(fn func(record) error) error {
	start := make([]byte, len(magic))
	n, err := l.file.ReadAt(start, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if !strings.HasPrefix(magic, strings.TrimRight(string(start[:n]), "\x00")) { // a crash may leave zeros
		return errors.New("the file is no state of this release: remove it, or name another directory")
	}
	if _, err := l.file.WriteAt([]byte(magic), 0); err != nil {
		return err
	}
	end, err := l.scan(1<<62, fn)
	if err != nil && !errors.Is(err, errTorn) {
		return err
	}
	return l.cut(end)
}

func (l *log) cut(end Place) error {
	l.end = end
	return l.file.Truncate(int64(end))
}

// scan passes the records before limit to fn, and returns where it has stopped. A body is valid until fn returns.
func (l *log) scan(limit Place, fn func(record) error) (Place, error) {
	in := bufio.NewReaderSize(io.NewSectionReader(l.file, int64(firstRecord), int64(limit-firstRecord)), 256<<10)
	var buf []byte
	for at := firstRecord; ; at += Place(frameBytes + len(buf)) {
		var err error
		if buf, err = readRecord(in, buf); errors.Is(err, io.EOF) {
			return at, nil
		} else if err != nil {
			return at, err
		}
		if err := fn(record{at, buf[0], buf[1:]}); err != nil {
			return at, err
		}
	}
}

func (l *log) read(at Place) (record, error) {
	b, err := readRecord(io.NewSectionReader(l.file, int64(at), frameBytes+maxRecordBytes), nil)
	if err != nil {
		return record{}, l.failure("read", at, err)
	}
	return record{at, b[0], b[1:]}, nil
}

// failure keeps only the text of an error. fsck would take the EIO of a local disk for damage of the object.
func (l *log) failure(what string, at Place, err error) error {
	return fmt.Errorf("%s %s at %d: %s", what, l.file.Name(), at, err.Error())
}

// readRecord returns the kind and the body, in the memory of buf. io.EOF means that no record begins here.
func readRecord(in io.Reader, buf []byte) ([]byte, error) {
	var frame [frameBytes]byte
	if _, err := io.ReadFull(in, frame[:]); errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, errTorn
	} else if err != nil {
		return nil, err
	}
	n := int(le.Uint32(frame[:]))
	if n == 0 || n > maxRecordBytes {
		return nil, errTorn
	}
	buf = slices.Grow(buf[:0], n)[:n]
	switch _, err := io.ReadFull(in, buf); {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil, errTorn
	case err != nil:
		return nil, err
	case crc32.Checksum(buf, castagnoli) != le.Uint32(frame[4:]):
		return nil, errTorn
	}
	return buf, nil
}

func (l *log) append(kind byte, body []byte) (Place, error) {
	if len(body) >= maxRecordBytes {
		return 0, fmt.Errorf("a record of %d bytes is too long for %s", len(body), l.file.Name())
	}
	b := append(append(make([]byte, frameBytes, frameBytes+1+len(body)), kind), body...)
	le.PutUint32(b, uint32(len(b)-frameBytes))
	le.PutUint32(b[4:], crc32.Checksum(b[frameBytes:], castagnoli))
	at := l.end
	if _, err := l.file.WriteAt(b, int64(at)); err != nil {
		return 0, l.failure("write", at, err)
	}
	l.end += Place(len(b))
	return at, nil
}
