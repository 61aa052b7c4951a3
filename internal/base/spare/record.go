package spare

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/smallfile"
)

// suffix ends in ".new" because released versions treat such a file as a draft: they overwrite that of a
// key file when they destroy or reseal the key. For the latter it must also be JSON of format 1.
const suffix = ".spare.new"

const (
	recordFormat = 1
	maxStamps    = 8
	maxFileMiB   = 64
)

// PathOf returns the path of a file's spare.
func PathOf(path string) string { return path + suffix }

// stamp identifies one version of a file.
type stamp struct {
	Inode     uint64 `json:"inode"`
	ChangedNs int64  `json:"changed_ns"`
}

// record is the content of a spare.
type record struct {
	Format  int         `json:"format"`
	Content []byte      `json:"content"`
	Mode    fs.FileMode `json:"mode"`
	Stamps  []stamp     `json:"stamps"` // of Content, then of earlier versions
	Sum     uint32      `json:"crc32c"` // of the record with a sum of 0
}

var errChecksum = errors.New("bad checksum")

func (r record) sum() (uint32, error) {
	r.Sum = 0
	text, err := json.Marshal(r)
	return crc32.Checksum(text, crc32.MakeTable(crc32.Castagnoli)), err
}

// readRecord reads the spare of path.
func readRecord(path string) (*record, error) {
	text, err := smallfile.Read(PathOf(path), 2*maxFileMiB)
	if err != nil {
		return nil, err
	}
	r := new(record)
	if err := json.Unmarshal(text, r); err != nil {
		return nil, err
	}
	switch sum, err := r.sum(); {
	case err != nil:
		return nil, err
	case sum != r.Sum || len(r.Stamps) == 0:
		return nil, errChecksum
	case r.Format != recordFormat:
		return nil, fmt.Errorf("it has format %d, and this program reads format %d", r.Format, recordFormat)
	}
	return r, nil
}

func (r record) write(path string) (err error) {
	if r.Sum, err = r.sum(); err != nil {
		return err
	}
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return atomicfile.Write(PathOf(path), text, 0o600)
}
