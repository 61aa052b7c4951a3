package e2e

import (
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sys/unix"
)

var modelSteps = flag.Int("steps", 300, "of the model test")

var modelOps = []struct {
	name      string
	needsFile bool
	run       func(m *model, a actor, key string)
}{
	{"PUT", false, (*model).put},
	{"upload in parts", false, (*model).putInParts},
	{"copy", true, (*model).copy},
	{"copy", true, (*model).copy},
	{"DELETE", false, (*model).delete},
	{"DELETE", false, (*model).delete},
	{"PUT or DELETE the directory of", false, (*model).changeMarker},
	{"write", false, (*model).write},
	{"unlink", true, (*model).unlink},
	{"rename", true, (*model).rename},
	{"let the owner protect", true, (*model).protect},
	{"let the owner protect", true, (*model).protect},
	{"let the owner protect", true, (*model).protect},
}

func (m *model) someKey() string {
	return pick(m, "f", "g", "a/f", "a/b/f", "c/d/f", teamDir+"f", teamDir+"a/f")
}

// target chooses the second key of a step.
func (m *model) target() string {
	key := m.someKey()
	m.steps[len(m.steps)-1] += " to " + key
	return key
}

// newData has the same length in every step.
func (m *model) newData() string { return fmt.Sprintf("%06d", len(m.steps)) }

// store runs an upload, and checks GW7 for the file that it replaces.
func (m *model) store(a actor, key string, file modelFile, may bool, request func() error) bool {
	old, replaces := m.files[key]
	var before []int
	if replaces {
		before = m.readers(key)
	}
	if !m.allowed(may && a.enters(key), request()) {
		return false
	}
	file.owner = a.uid
	m.files[key] = file
	m.addDirsOf(key)
	for _, uid := range m.readers(key) {
		if replaces && uid != a.uid && !slices.Contains(before, uid) {
			m.fail("user %d can read %s, but could not read %+v", uid, key, old)
		}
	}
	return true
}

func (m *model) put(a actor, key string) {
	var shared []int
	if m.files[key].owner == a.uid {
		shared = m.readers(key)
	}
	file := modelFile{data: m.newData(), label: m.newData()}
	m.store(a, key, file, true, func() error {
		_, err := a.PutObject(m.t.Context(), &s3.PutObjectInput{Bucket: a.name, Key: &key, Body: strings.NewReader(file.data),
			Metadata: map[string]string{"label": file.label}})
		return err
	})
	if shared != nil && !slices.Equal(m.readers(key), shared) {
		m.fail("its owner's upload has changed the readers of %s from %v to %v", key, shared, m.readers(key))
	}
}

func (m *model) putInParts(a actor, key string) {
	m.store(a, key, modelFile{data: m.newData()}, true, func() error {
		_, err := a.putInParts(key, []byte(m.newData()))
		return err
	})
}

func (m *model) copy(a actor, from string) {
	to, file, before := m.target(), m.files[from], m.readers(from)
	request := func() error {
		_, err := a.CopyObject(m.t.Context(), &s3.CopyObjectInput{Bucket: a.name, Key: &to, CopySource: new(*a.name + "/" + from)})
		return err
	}
	if to == from || pick(m, true, false) {
		file.label = ""
		request = func() error { return a.copyAsPart(from, to) }
	}
	if !m.store(a, to, file, slices.Contains(before, a.uid), request) {
		return
	}
	after := m.readers(to)
	for _, other := range m.actors { // as with cp, the source's directory does not protect the copy
		if other.enters(from) && slices.Contains(after, other.uid) && !slices.Contains(before, other.uid) {
			m.fail("user %d can read the copy, but not its source", other.uid)
		}
	}
	m.checkObject(to)
}

func (b bucket) copyAsPart(from, to string) error {
	ctx, number := b.t.Context(), new(int32(1))
	upload, err := b.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: b.name, Key: &to})
	if err != nil {
		return err
	}
	part, refusal := b.UploadPartCopy(ctx, &s3.UploadPartCopyInput{Bucket: b.name, Key: &to, UploadId: upload.UploadId, PartNumber: number,
		CopySource: new(*b.name + "/" + from)})
	if refusal != nil {
		_, err := b.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{Bucket: b.name, Key: &to, UploadId: upload.UploadId})
		must(b.t, err)
		return refusal
	}
	_, err = b.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: b.name, Key: &to, UploadId: upload.UploadId,
		MultipartUpload: &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{PartNumber: number, ETag: part.CopyPartResult.ETag}}}})
	return err
}

func (m *model) delete(a actor, key string) {
	_, err := a.DeleteObject(m.t.Context(), &s3.DeleteObjectInput{Bucket: a.name, Key: &key})
	if !m.allowed(a.enters(key), err) {
		return
	}
	if _, isFile := m.files[key]; isFile {
		delete(m.files, key)
		m.prune(dirOf(key))
	}
	if _, isDir := m.dirs[key]; isDir {
		m.dirs[key] = false
		m.prune(key)
	}
}

func (m *model) changeMarker(a actor, key string) {
	switch dir := dirOf(key); {
	case dir == "./" || dir == teamDir:
	case m.dirs[dir] || pick(m, true, false):
		m.delete(a, dir)
	default:
		if _, err := a.put(dir, nil); m.allowed(a.enters(dir), err) {
			m.addDirsOf(dir)
			m.dirs[dir] = true
		}
	}
}

func (m *model) makeDirsOf(a actor, key string) bool {
	if !m.called(a, func() error { return os.MkdirAll(m.path(dirOf(key)), 0o777) }) {
		return false
	}
	m.addDirsOf(key)
	return true
}

// write changes an existing file in place.
func (m *model) write(a actor, key string) {
	file := modelFile{data: m.newData(), owner: a.uid}
	if old, exists := m.files[key]; exists {
		file.owner = old.owner
	}
	if m.makeDirsOf(a, key) && m.called(a, func() error {
		f, err := os.OpenFile(m.path(key), os.O_WRONLY|os.O_CREATE, 0o664)
		if err != nil {
			return err
		}
		_, err = f.WriteString(file.data)
		return errors.Join(err, f.Close())
	}) {
		m.files[key] = file
	}
}

func (m *model) unlink(a actor, key string) {
	if m.called(a, func() error { return unix.Unlink(m.path(key)) }) {
		delete(m.files, key)
	}
}

func (m *model) rename(a actor, from string) {
	to, file := m.target(), m.files[from]
	if m.makeDirsOf(a, to) && m.called(a, func() error { return unix.Rename(m.path(from), m.path(to)) }) {
		delete(m.files, from)
		m.files[to] = file
		m.checkObject(to)
	}
}

// protect sets the group and the mode, perhaps with an entry that admits or denies named.
func (m *model) protect(named actor, key string) {
	owner := m.actors[m.files[key].owner-userID]
	rights := func() int { return pick(m, 0, 4, 6) }
	entries := [][3]int{{1, 6}, {4, rights()}, {0x20, rights()}} // tag, rights, id
	if pick(m, true, false) {
		entries = [][3]int{entries[0], {2, rights(), named.uid}, entries[1], {0x10, 6}, entries[2]}
	}
	acl := []byte{2, 0, 0, 0}
	for _, e := range entries {
		acl = binary.LittleEndian.AppendUint64(acl, uint64(e[0]|e[1]<<16)|uint64(e[2])<<32)
	}
	gid := pick(m, append([]int{owner.uid}, owner.groups...)...)
	m.steps[len(m.steps)-1] += fmt.Sprint(" with group ", gid, " and ", entries)
	m.called(owner, func() error {
		return errors.Join(os.Chown(m.path(key), -1, gid), unix.Setxattr(m.path(key), "system.posix_acl_access", acl, 0))
	})
}
