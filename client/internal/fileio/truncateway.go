package fileio

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// truncateWay is one of the ways to change a file's size, in the order of preference.
type truncateWay uint8

const (
	// growAsWrite extends a file with pages that have no base, as a write at its end would. The rank
	// would take Fb away for a truncation, and the kernel writes no page back during one (F4).
	growAsWrite truncateWay = iota
	// resizeInCache changes the size under Fx, if no data has to be removed from the OSDs.
	resizeInCache
	// answerEarly sends a request, but answers the kernel first if a revoke needs the pages.
	answerEarly
	// askRank sends a request. It is asynchronous if a delegation covers it, and awaited otherwise.
	askRank
)

// truncateFacts are all that the choice depends on.
type truncateFacts struct {
	sizeOnly bool // the request sets nothing else, besides mtime and the loss of setuid
	shrinks  bool

	plainMode    bool // the file has no flags and no set-ID bits
	noPrivileges bool // all its attributes are current, and it has no file capabilities

	soleWriter bool // Fx and Fw are issued
	mayBuffer  bool // Fx, Fw and Fb are usable, not being revoked, and cover the new size
	async      bool // the mount may change a size before the rank hears of it

	idle         bool // no read, write or truncation is in progress, and no page may be dirty
	onlyBuffered bool // the OSDs have no data of the file
	oneStep      bool // no request has followed the unsynced writes, so a reclaim never needs what is cut off
	baseless     bool // mapped pages have no base
	pagesMustGo  bool // a revoke would wait for those pages despite the truncation in progress
}

// chooseTruncateWay returns the first way that applies, beginning with from. A wait may change the
// facts, so a truncation chooses again after each, among the ways that it has not passed.
func chooseTruncateWay(t truncateFacts, from truncateWay) truncateWay {
	needsNoRank := t.sizeOnly && t.plainMode
	removesNoObjects := !t.shrinks || t.onlyBuffered && t.oneStep
	grows := needsNoRank && !t.shrinks && t.soleWriter && t.baseless
	staysInCache := needsNoRank && t.noPrivileges && t.async && t.mayBuffer && t.idle && removesNoObjects
	switch {
	case from <= growAsWrite && grows:
		return growAsWrite
	case from <= resizeInCache && staysInCache:
		return resizeInCache
	case from <= answerEarly && t.pagesMustGo:
		return answerEarly
	}
	return askRank
}

// truncateWay gathers the facts of a request, and chooses.
func (f *Files) truncateWay(in *inode.Inode, r *wire.Request, from truncateWay) truncateWay {
	size := r.Attr.Size
	_, hasFileCaps := xattr.Get(in.Xattrs, "security.capability")
	return chooseTruncateWay(truncateFacts{
		sizeOnly: r.Set&^(wire.SetMtimeNow|wire.SetKillSuid) == wire.SetSize,
		shrinks:  size < in.Attr.Size,

		plainMode:    in.Flags == 0 && in.Attr.Mode&permission.SetIDBits == 0,
		noPrivileges: in.Knows(wire.MaskAll) && !hasFileCaps,

		soleWriter: in.Cap.Issued().Has(caps.FileExcl | caps.FileWr),
		mayBuffer:  in.Holds(caps.FileExcl) && f.Data.MayBuffer(in) && !in.Cap.Revoking() && size <= in.Cap.MaxSize(),
		async:      f.Async && f.Env.Wrong == 0 && !f.Env.State.KeepsMessages(),

		idle:         in.Use.Reads()+in.Use.Writes()+in.Changes.Truncations() == 0 && !in.Mapping.MayBeDirty(),
		onlyBuffered: in.OnlyBuffered(),
		oneStep:      !in.WrittenBeforeRequest(),
		baseless:     in.Mapping.HasBaseless(),
		pagesMustGo:  in.Mapping.RevokeAwaitsTruncate(),
	}, from)
}
