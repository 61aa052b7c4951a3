package witness

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"
)

// firstUse is how another mount first touches a folder after a fault. Any use may make the rank
// recover a size, so only the first can show that it answers too early.
type firstUse string

const (
	readFirst     firstUse = "read"
	statFirst     firstUse = "stat"
	snapshotFirst firstUse = "snap"
	appendFirst   firstUse = "append"
)

// view returns the directory in which to read the files of dir.
func (use firstUse) view(m Mount, dir string) (string, error) {
	if use != snapshotFirst {
		return dir, nil
	}
	dir += "/.snap/first"
	return dir, m.Mkdir(dir)
}

// read returns the content that a file had, after a use that depends on its size.
func (use firstUse) read(m Mount, name string) ([]byte, error) {
	if use != statFirst && use != appendFirst {
		return contentOf(m, name)
	}
	attr, err := m.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var added []byte
	if use == appendFirst {
		added = []byte("appended")
		f, err := m.Open(name, os.O_WRONLY)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(f.Pwrite(added, attr.Size), f.Close()); err != nil {
			return nil, err
		}
	}
	time.Sleep(10 * time.Millisecond) // lets a late recovery of the size show
	data, err := m.ReadFile(name)
	if err != nil {
		return nil, err
	}
	data = bytes.TrimSuffix(data, added)
	if len(data) != attr.Size {
		return nil, fmt.Errorf("first stat: %s shows %d of its %d bytes", name, attr.Size, len(data))
	}
	return data, nil
}
