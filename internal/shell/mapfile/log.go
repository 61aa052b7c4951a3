package mapfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/wire"
)

// osdLog is the kind of an OSD's copy that consists of whole maps followed by their changes.
const osdLog Kind = "capstan-osd-maps 2"

const (
	headerAt   = len(osdLog) + 1
	headerSize = 8 // length and CRC of all records

	// The file is written afresh once it has this many changes, or they outweigh the whole maps.
	maxChanges = 256
	minRewrite = 64 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type changeRecord struct {
	OSDDelta, FS []byte // empty: unchanged
}

// Log keeps an OSD's copy up to date by appending what changed.
type Log struct {
	Path string

	last             Copy // in the file; zero: the next Store replaces the file
	whole, size, crc uint32
	changes          int
}

// Store makes c durable, and returns the bytes that it wrote.
func (l *Log) Store(c Copy) (written int, err error) {
	if l.last.OSD == nil || l.changes == maxChanges || l.size-l.whole > max(l.whole, minRewrite) {
		written, err = l.replace(c)
	} else {
		written, err = l.append(c)
	}
	l.last = c
	if err != nil {
		l.last = Copy{}
		return 0, fmt.Errorf("write %s: %w", l.Path, err)
	}
	return written, nil
}

func (l *Log) replace(c Copy) (int, error) {
	payload, err := c.Encode()
	if err != nil {
		return 0, err
	}
	l.size, l.crc, l.changes = 0, 0, 0
	record := l.frame(payload)
	l.whole = l.size
	content := slices.Concat([]byte(osdLog+"\n"), l.header(), record)
	return len(content), atomicfile.Write(l.Path, content, 0o600)
}

// append makes the record durable before the header counts it. So a crash leaves the old copy or
// the new one, and a damaged or truncated file is never taken for an older copy.
func (l *Log) append(c Copy) (int, error) {
	var change changeRecord
	if c.OSD != l.last.OSD {
		change.OSDDelta = c.OSD.EncodeChanges(c.OSD.ChangesSince(l.last.OSD), wire.CurrentLevel)
	}
	if c.FS != l.last.FS {
		change.FS = c.FS.Encode()
	}
	payload, err := wire.Append(nil, &change)
	if err != nil {
		return 0, err
	}
	f, err := os.OpenFile(l.Path, os.O_WRONLY|os.O_SYNC, 0)
	if errors.Is(err, os.ErrNotExist) {
		return l.replace(c)
	} else if err != nil {
		return 0, err
	}
	end := int64(headerAt+headerSize) + int64(l.size)
	record := l.frame(payload)
	l.changes++
	if _, err = f.WriteAt(record, end); err == nil {
		_, err = f.WriteAt(l.header(), int64(headerAt))
	}
	return len(record) + headerSize, errors.Join(err, f.Close())
}

// frame gives a payload its length, and counts it in the header.
func (l *Log) frame(payload []byte) []byte {
	record := append(binary.LittleEndian.AppendUint32(nil, uint32(len(payload))), payload...)
	l.size, l.crc = l.size+uint32(len(record)), crc32.Update(l.crc, castagnoli, record)
	return record
}

func (l *Log) header() []byte {
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, l.size), l.crc)
}

var errDamaged = errors.New("it is damaged or truncated: its checksum does not match")

// decodeLog replays what follows the first line of a file.
func decodeLog(b []byte) (c Copy, err error) {
	if len(b) < headerSize {
		return c, errDamaged
	}
	size, crc, b := binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint32(b[4:]), b[headerSize:]
	if size == 0 || uint64(size) > uint64(len(b)) || crc32.Checksum(b[:size], castagnoli) != crc {
		return c, errDamaged
	}
	for records := bytes.NewBuffer(b[:size]); records.Len() > 0 && err == nil; {
		if records.Len() < 4 {
			return c, errDamaged
		}
		payload := records.Next(int(binary.LittleEndian.Uint32(records.Next(4))))
		if c.OSD == nil {
			c, err = DecodeCopy(payload)
		} else {
			err = c.apply(payload)
		}
	}
	return c, err
}

func (c *Copy) apply(payload []byte) error {
	var change changeRecord
	err := wire.Unmarshal(payload, &change)
	if err == nil && len(change.OSDDelta) > 0 {
		c.OSD, err = c.OSD.ApplyDelta(change.OSDDelta)
	}
	if err == nil && len(change.FS) > 0 {
		c.FS, err = clustermap.DecodeFSMap(change.FS)
	}
	return err
}
