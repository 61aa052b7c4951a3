package store

import (
	"crypto/md5"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// maxRuns bounds an object's record. With more, it is served as a single part.
const maxRuns = 256

// maxPartSumBytes bounds the checksums of the parts in an object's record. With more, it keeps none.
const maxPartSumBytes = 8 << 10

// PartRef names a part in a completion.
type PartRef struct {
	Number int32
	ETag   string
}

// InvalidPartError names a part that was not uploaded with that ETag.
type InvalidPartError PartRef

func (e *InvalidPartError) Error() string {
	return fmt.Sprintf("no part %d with ETag %q", e.Number, e.ETag)
}

// SmallPartError is the size of a part before the last that is below MinPartBytes.
type SmallPartError struct{ Size int64 }

func (e *SmallPartError) Error() string {
	return fmt.Sprintf("a part of %d bytes is too small", e.Size)
}

// Completion is the request to make an object of an upload.
type Completion struct {
	Key, ID   string
	Parts     []PartRef
	Condition Condition
	// Checksum may refuse the parts, and returns the checksum of the object. It may be nil.
	Checksum func(UploadInfo, []Part) (Checksum, error)
}

// Complete stores the object durably. If it fails, the upload stays as it was. It can be repeated for
// as long as the key has that object.
func (b *Bucket) Complete(req Completion) (Object, error) {
	u, err := b.Upload(req.Key, req.ID)
	var data *locker
	if err == nil {
		data, err = u.openData()
	}
	if err == nil {
		defer data.close()
		err = u.awaitTurn(data)
	}
	if err == nil {
		err = u.stillStaged(data)
	}
	if err = noUpload(err); err != nil && !errors.Is(err, ErrNoUpload) {
		return Object{}, err
	}
	o, headErr := b.Head(req.Key)
	switch repeated := headErr == nil && o.upload == req.ID && req.ID != ""; {
	case repeated:
		err = b.sync()
	case err == nil:
		o, err = u.complete(data, req)
	}
	if err != nil {
		return Object{}, err
	}
	if u != nil {
		b.store.warnIf(u.Abort(), u.UploadInfo)
	}
	return o, nil
}

// awaitTurn waits for another completion of the upload to end.
func (u *Upload) awaitTurn(data *locker) error {
	if locked, err := data.lockWithin(0, 0, 0); locked || err != nil {
		return err
	}
	u.b.requester.KeepWaiting()
	return data.lock(0, 0)
}

func (u *Upload) complete(data *locker, req Completion) (Object, error) {
	// A slot that is still being written could change the object later. Then the parts are copied.
	const forUnlocksUnderWay = 200 * time.Millisecond
	quiet, err := data.lockWithin(1, MaxParts, forUnlocksUnderWay)
	if err != nil {
		return Object{}, noUpload(err)
	}
	staged, _, err := u.stagedParts(0, MaxParts)
	if err != nil {
		return Object{}, noUpload(err)
	}
	chosen, err := choose(staged, req.Parts)
	if err != nil {
		return Object{}, err
	}
	r, err := u.recordFor(chosen, req)
	if err != nil {
		return Object{}, err
	}
	if err := u.b.attempt(func(b *Bucket) error { return b.mayPut(u.key, req.Condition) }); err != nil {
		return Object{}, err
	}
	u.b.requester.KeepWaiting()
	d := &draft{b: u.b, file: data.file, dir: u.staging.Ino, name: dataName}
	if !quiet || !fitsInPlace(staged, chosen) {
		if d, err = u.b.newDraft(u.staging, true); err != nil {
			return Object{}, noUpload(err)
		}
		defer d.close()
	}
	if err := u.assemble(d.file, data.file, chosen); err != nil {
		return Object{}, err
	}
	o, err := d.seal(u.Key, r, u.Tags)
	if err != nil {
		return Object{}, noUpload(err)
	}
	return o, u.publish(d, chosen, req.Condition)
}

func (u *Upload) publish(d *draft, chosen []stagedPart, cond Condition) error {
	for _, p := range chosen {
		if p.Source != nil {
			d.sources = append(d.sources, *p.Source)
		}
	}
	d.sources = slices.Compact(d.sources)
	failure := u.b.publish(d, u.key, cond)
	if failure == nil {
		return nil
	}
	u.b.unmake(u.key.dirs)
	// After some failures the file has its key all the same, and must stay protected.
	if n, err := u.file(u.b.c, dataName); err == nil && n != nil && n.Ino == d.file.Ino() {
		return errors.Join(failure, d.unprotect())
	}
	return failure
}

// choose returns the parts that refs name. staged is sorted.
func choose(staged []stagedPart, refs []PartRef) (chosen []stagedPart, _ error) {
	if len(refs) == 0 {
		return nil, &InvalidPartError{}
	}
	for i := 1; i < len(refs); i++ {
		if refs[i].Number <= refs[i-1].Number {
			return nil, ErrPartOrder
		}
	}
	for i, ref := range refs {
		at, found := slices.BinarySearchFunc(staged, ref.Number, func(p stagedPart, n int32) int { return int(p.Number) - int(n) })
		switch {
		case !found || staged[at].ETag != ref.ETag:
			return nil, new(InvalidPartError(ref))
		case i < len(refs)-1 && staged[at].Size < MinPartBytes:
			return nil, &SmallPartError{staged[at].Size}
		}
		chosen = append(chosen, staged[at])
	}
	return chosen, nil
}

func (u *Upload) recordFor(chosen []stagedPart, req Completion) (record, error) {
	r := record{Meta: u.Meta, Content: content{Upload: u.ID}}
	digests := md5.New()
	var parts []Part
	var runs []Run
	for _, p := range chosen {
		digest, err := hex.DecodeString(p.ETag)
		if err != nil {
			return record{}, &InvalidPartError{p.Number, p.ETag}
		}
		digests.Write(digest)
		parts = append(parts, p.Part)
		if len(runs) == 0 || runs[len(runs)-1].Size != p.Size {
			runs = append(runs, Run{Size: p.Size})
		}
		runs[len(runs)-1].Count++
	}
	r.Content.ETag = fmt.Sprintf("%x-%d", digests.Sum(nil), len(chosen))
	if len(runs) <= maxRuns {
		r.Content.Parts = runs
		r.Content.PartSums = u.partSums(parts)
	}
	var err error
	if req.Checksum != nil {
		r.Content.Checksum, err = req.Checksum(u.UploadInfo, parts)
	}
	return r, err
}

func (u *Upload) partSums(parts []Part) (values []string) {
	if u.Checksum.Algorithm == "" || len(parts)*len(parts[0].Checksum.Value) > maxPartSumBytes {
		return nil
	}
	for _, p := range parts {
		values = append(values, p.Checksum.Value)
	}
	return values
}

// fitsInPlace reports whether every part that is in a slot is where the object needs it. Then the data
// file can become the object, and a completion that fails has still harmed no part.
func fitsInPlace(staged, chosen []stagedPart) bool {
	inSlots := 0
	for _, p := range staged {
		if p.InSlot {
			inSlots++
		}
	}
	var offset uint64
	for _, p := range chosen {
		if p.InSlot && p.slotOffset() == offset {
			inSlots--
		}
		offset += uint64(p.Size)
	}
	return inSlots == 0
}

// assemble copies the parts that are not yet in to, which is data or a new file.
func (u *Upload) assemble(to, data *client.File, chosen []stagedPart) error {
	c := u.b.c
	var size uint64
	for _, p := range chosen {
		var err error
		switch {
		case !p.InSlot:
			err = u.copyOwnFile(to, size, p)
		case to != data:
			err = u.copy(to, size, data, p.slotOffset(), p.Part)
		}
		if err != nil {
			return err
		}
		size += uint64(p.Size)
	}
	d, err := c.Client.Describe(c.K, to.Ino())
	switch {
	case err != nil || d.Size == size:
		return err
	case d.Size < size: // somebody has truncated it through a mount
		last := chosen[len(chosen)-1]
		return &InvalidPartError{last.Number, last.ETag}
	}
	_, err = c.Client.Setattr(c.K, to.Ino(), client.SetAttr{Set: wire.SetSize, Attr: wire.SetAttr{Size: size}})
	return err
}

func (u *Upload) copyOwnFile(to *client.File, toOffset uint64, p stagedPart) error {
	from, err := u.b.open(p.node.Ino, syscall.O_RDONLY)
	if errors.Is(err, syscall.ESTALE) { // it has been uploaded again meanwhile
		return ErrContended
	}
	if err != nil {
		return err
	}
	defer u.b.c.Client.Release(from)
	return u.copy(to, toOffset, from, 0, p.Part)
}

func (u *Upload) copy(to *client.File, toOffset uint64, from *client.File, fromOffset uint64, p Part) error {
	c := u.b.c
	const pieceBytes = 64 << 20
	for done := uint64(0); done < uint64(p.Size); {
		if err := u.b.stillWanted(); err != nil {
			return err
		}
		n, err := c.Client.CopyRange(c.K, from, fromOffset+done, to, toOffset+done, min(uint64(p.Size)-done, pieceBytes))
		u.b.store.copiedBytes.Add(n)
		switch {
		case err != nil:
			return err
		case n == 0:
			return &InvalidPartError{p.Number, p.ETag}
		}
		done += n
	}
	return nil
}
