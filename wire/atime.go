package wire

func init() { Register[AtimeNotice]() }

// MaxAtimes bounds the updates of one request or notice.
const MaxAtimes = 512

// AtimeUpdate reports a read of an inode.
type AtimeUpdate struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Atime    Time
	TimeSeq  uint32 // as the sender knew it: times that were set later take precedence
	Strict   bool   // the relatime rule does not apply
}

// AtimeNotice tells a client of new access times of inodes that it caches. It keeps its caps.
type AtimeNotice struct {
	_msgpack struct{} `msgpack:",as_array"`
	Atimes   []AtimeUpdate
}

// WireType implements Message.
func (*AtimeNotice) WireType() Type { return TAtimeNotice }

// AtimeDue is the relatime rule: a read at now changes the access time if that is not after the
// last change, or is a day old.
func (a *Attr) AtimeDue(now Time) bool {
	const daySeconds = 24 * 60 * 60
	changed := MaxTime(a.Mtime, a.Ctime)
	return MaxTime(a.Atime, changed) == changed || a.Atime.Sec <= now.Sec-daySeconds
}
