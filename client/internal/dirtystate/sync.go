package dirtystate

// maxRecoverable limits the flushes of a file that fsync leaves behind while the journal stalls.
const maxRecoverable = 1024

// Sync describes an fsync whose data is stored.
//
// If a writer dies, its rank finds the file's size in the objects, and sets the times to the present
// (R1). So size and times that come from plain writes are as good as durable with the data, and fsync
// need not wait for a second commit.
type Sync struct {
	DataOnly bool // fdatasync

	Loner           bool // it has Fx and Fw, no revoke and an open session: nobody else changes the objects
	ObjectsShowSize bool // only writes have changed the size and times, and none has failed
	TimesSet        bool // the times were set once, and a rank may then keep them
	Flushes         int  // of the file that are not durable
}

// Recoverable reports whether the rank could do without the flush.
func (s Sync) Recoverable() bool {
	sizeIsStored := s.Loner && s.ObjectsShowSize
	timesFollow := s.DataOnly || !s.TimesSet
	return sizeIsStored && timesFollow && s.Flushes < maxRecoverable
}
