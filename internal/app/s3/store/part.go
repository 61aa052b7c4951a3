package store

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
)

// Each part has a file in the staging directory, with a Part in its xattr. Its data is either in that
// file, or in its slot: the place in the upload's data file where it will be in the object, if all
// parts before it have its size.
//
// Byte n of the data file is locked while slot n is written, and byte 0 during a completion. Once
// part n exists, nobody writes its slot again but a completion.

// Part describes an uploaded part.
type Part struct {
	Number   int32     `json:"number"`
	Size     int64     `json:"size"`
	ETag     string    `json:"etag"`
	Checksum Checksum  `json:"checksum,omitzero"`
	Modified time.Time `json:"modified"`
	InSlot   bool      `json:"in_slot,omitempty"`
	Source   *audience `json:"source,omitempty"` // of the file that it was copied from
}

func (p Part) slotOffset() uint64 { return uint64(p.Number-1) * uint64(p.Size) }

func partName(number int32) string { return partPrefix + strconv.Itoa(int(number)) }

// PutPart stores a part durably. If it fails, an earlier part of that number stays.
func (u *Upload) PutPart(number int32, body Body) (Part, error) {
	if number < 1 || number > MaxParts || body.Size < 0 || body.Size > MaxPartBytes {
		return Part{}, syscall.EINVAL
	}
	if err := u.mayContinue(); err != nil {
		return Part{}, err
	}
	if err := u.b.mayChange(u.staging); err != nil {
		return Part{}, noUpload(err)
	}
	part := Part{Number: number, Size: body.Size}
	if body.Source != nil {
		part.Source = &body.Source.audience
	}
	slot, err := u.claimSlot(part)
	if err != nil {
		return Part{}, noUpload(err)
	}
	if part.InSlot = slot != nil; part.InSlot {
		defer slot.close()
	}
	part, err = u.storePart(part, body, slot)
	return part, noUpload(err)
}

// storePart writes the data to slot, or if that is nil to the part's own file.
func (u *Upload) storePart(part Part, body Body, slot *locker) (Part, error) {
	d, err := u.b.newDraft(u.staging, true)
	if err != nil {
		return Part{}, err
	}
	defer d.close()
	if slot == nil {
		if err := d.reserve(body); err != nil {
			return Part{}, err
		}
	}
	in, err := u.b.receive(body)
	if err != nil {
		return Part{}, err
	}
	defer in.close()
	if slot == nil {
		err = in.writeTo(u.b, d.file, 0)
	} else { // also after a failure, nothing may stay buffered when the lock ends
		err = errors.Join(in.writeTo(u.b, slot.file, part.slotOffset()), u.b.c.Client.Fsync(u.b.c.K, slot.file))
	}
	if err != nil {
		return Part{}, err
	}
	part.ETag, part.Checksum, part.Modified = in.etag(), in.checksum(), time.Now().UTC()
	if err := setXattr(u.b, d.file.Ino(), partXattr, part, 0); err != nil {
		return Part{}, err
	}
	if err := u.b.c.Client.Fsync(u.b.c.K, d.file); err != nil {
		return Part{}, err
	}
	if err := u.b.stillWanted(); err != nil {
		return Part{}, err
	}
	if err := d.moveTo(client.ExpectedName{Dir: u.staging.Ino, Name: partName(part.Number)}); err != nil {
		return Part{}, err
	}
	return part, u.b.sync()
}

// claimSlot returns the locked data file, or nil if the part needs a file of its own.
func (u *Upload) claimSlot(part Part) (*locker, error) {
	if stride, err := u.stride(part); err != nil || stride < MinPartBytes || stride != part.Size {
		return nil, err
	}
	data, err := u.openData()
	if err != nil {
		return nil, err
	}
	free, err := u.lockSlot(data, part)
	if !free {
		data.close()
		return nil, err
	}
	return data, nil
}

func (u *Upload) lockSlot(data *locker, part Part) (free bool, _ error) {
	c := u.b.c
	if locked, err := data.lockWithin(uint64(part.Number), uint64(part.Number), 0); !locked {
		return false, err
	}
	if err := u.stillStaged(data); err != nil {
		return false, err
	}
	if earlier, err := u.file(c, partName(part.Number)); earlier != nil || err != nil {
		return false, err
	}
	// Quotas count holes, so a slot far behind the end may not fit where the part alone does.
	err := c.Client.Fallocate(c.K, data.file, part.slotOffset(), uint64(part.Size), 0)
	if errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EFBIG) {
		return false, nil
	}
	return err == nil, err
}

func (u *Upload) openData() (*locker, error) {
	n, err := u.file(u.b.c, dataName)
	if err != nil {
		return nil, err
	}
	if n == nil {
		return nil, ErrNoUpload
	}
	// The mode does not count: a completion may have given the file that of a read-only object.
	if f, err := u.b.c.Permissions(n.Ino); err != nil || !u.b.c.Creds.Owns(f) {
		return nil, cmp.Or(err, error(syscall.EACCES))
	}
	return u.b.openLocker(n.Ino, syscall.O_RDWR)
}

// stillStaged follows the taking of a lock. Until then, a completion may have made the file an object.
func (u *Upload) stillStaged(data *locker) error {
	n, err := u.file(u.b.c, dataName)
	if err == nil && (n == nil || n.Ino != data.file.Ino()) {
		return ErrNoUpload
	}
	return err
}

// stagedPart is a part with its file.
type stagedPart struct {
	Part
	node *vfs.Node
}

// Parts returns up to limit parts whose numbers follow after, and whether there are more.
func (u *Upload) Parts(after int32, limit int) (parts []Part, more bool, _ error) {
	staged, more, err := u.stagedParts(after, limit)
	for _, p := range staged {
		parts = append(parts, p.Part)
	}
	return parts, more, noUpload(err)
}

func (u *Upload) stagedParts(after int32, limit int) (parts []stagedPart, more bool, _ error) {
	if err := u.mayContinue(); err != nil {
		return nil, false, err
	}
	c := u.b.c
	var numbers []int32
	err := c.EachEntry(u.staging.Ino, func(e client.DirEntry) {
		digits, isPart := strings.CutPrefix(e.Name, partPrefix)
		n, notNumber := strconv.ParseInt(digits, 10, 32)
		if isPart && notNumber == nil && int32(n) > after && n <= MaxParts && e.Name == partName(int32(n)) {
			numbers = append(numbers, int32(n))
		}
	})
	if err != nil {
		return nil, false, err
	}
	slices.Sort(numbers)
	for _, number := range numbers[:min(len(numbers), limit)] {
		var p stagedPart
		err := retry(func() (err error) {
			p, err = u.stagedPart(number)
			return err
		})
		if err != nil {
			return nil, false, err
		}
		if p.node != nil {
			parts = append(parts, p)
		}
	}
	return parts, len(numbers) > limit, nil
}

// stagedPart returns the zero value for a file that is no part. Its owner can change it through a mount.
func (u *Upload) stagedPart(number int32) (stagedPart, error) {
	c := u.b.c
	n, err := u.file(c, partName(number))
	if n == nil {
		return stagedPart{}, err
	}
	if err := c.May(n.Ino, perm.Read); err != nil {
		return stagedPart{}, err
	}
	d, err := c.Client.Describe(c.K, n.Ino)
	p := stagedPart{node: n}
	if err != nil || !decodeXattr(d, partXattr, &p.Part) {
		return stagedPart{}, err
	}
	if p.Number != number || p.Size < 0 || p.Size > MaxPartBytes || !validETag(p.ETag) || !validChecksum(p.Checksum.Value) {
		return stagedPart{}, nil
	}
	return p, nil
}
