package treetest

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const pageBytes = 4096

// readWhole returns a digest of all that a file reads as.
func readWhole(path string) (digest string, err error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	sum := sha256.New()
	n, err := io.Copy(sum, f)
	return fmt.Sprintf("%d bytes, sha256 %.8x", n, sum.Sum(nil)), errors.Join(err, f.Close())
}

// ReadSparse reads a file as cp does, skipping what SEEK_DATA and SEEK_HOLE call holes. It returns a
// digest that does not depend on where these are, and the number of bytes that are not zero.
func ReadSparse(path string, openFlags int) (digest string, dataBytes int64, err error) {
	f, err := os.OpenFile(path, openFlags, 0)
	if err != nil {
		return "", 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return "not a regular file", 0, err
	}
	var sum uint32
	buf := make([]byte, 64*pageBytes)
	for off := int64(0); ; {
		if off, err = f.Seek(off, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			return fmt.Sprintf("%d bytes of data, crc %08x", dataBytes, sum), dataBytes, nil
		} else if err != nil {
			return "", 0, err
		}
		hole, err := f.Seek(off, unix.SEEK_HOLE)
		if err != nil {
			return "", 0, err
		}
		off -= off % pageBytes
		for first := true; first || off < hole; first = false {
			pages := (hole - off + pageBytes - 1) / pageBytes
			chunk := buf[:min(max(pages, 1)*pageBytes, int64(len(buf)))]
			n, err := f.ReadAt(chunk, off)
			if err != nil && !errors.Is(err, io.EOF) {
				return "", 0, err
			}
			for at := 0; at < n; at += pageBytes {
				page := chunk[at:min(at+pageBytes, n)]
				if data := len(page) - bytes.Count(page, []byte{0}); data > 0 {
					dataBytes += int64(data)
					sum = crc32.Update(sum, crc32.IEEETable, fmt.Appendf(nil, "%d:%s", off+int64(at), page))
				}
			}
			off += int64(len(chunk))
		}
	}
}

// ReadXattrs returns the xattrs that the aspects select, sorted by name.
func ReadXattrs(path string, aspects Aspect) (text string, err error) {
	buf := make([]byte, 4096)
	n, err := unix.Llistxattr(path, buf)
	if err != nil {
		return "", err
	}
	for _, name := range slices.Sorted(strings.SplitSeq(string(buf[:n]), "\x00")) {
		kind := PrivilegedXattrs
		if strings.HasPrefix(name, "user.") || strings.HasPrefix(name, "system.") {
			kind = Xattrs
		}
		if name == "" || name == "security.selinux" || !aspects.has(kind) {
			continue
		}
		if n, err = unix.Lgetxattr(path, name, buf); err != nil {
			return "", err
		}
		text += fmt.Sprintf("%s=%x ", name, buf[:n])
	}
	return text, nil
}
