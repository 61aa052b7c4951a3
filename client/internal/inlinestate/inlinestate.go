// Package inlinestate tracks whether one file keeps its data in its inode, or may come to do so
// (docs/internals/data.md). It is a pure core: package inline bounds the cached data of all files.
package inlinestate

// File is the state of one file. The inode's lock guards it.
type File struct {
	limit   uint32
	active  bool
	sending bool
	data    []byte
}

// ForSnapshot returns the state of a file in a snapshot, which is inline if it has come with data.
func ForSnapshot(data []byte) File { return File{active: len(data) > 0, data: data} }

// Limit is the size up to which the file may become inline, or 0. Only a file that this client has
// created, and of which it has stored nothing, has one (I1).
func (f *File) Limit() uint32 { return f.limit }

// Active reports whether the file is inline.
func (f *File) Active() bool { return f.active }

// Sending reports whether a flush carries the data, which the rank's messages may not reflect yet.
func (f *File) Sending() bool { return f.sending }

// Data is the file's content, or nil if that is not cached. It never changes in place (I2).
func (f *File) Data() []byte { return f.data }

// Permit takes the rank's permission to make a new file inline.
func (f *File) Permit(limit uint32) { f.limit = limit }

// Forbid ends that permission, because objects of the file may exist or others may write it.
func (f *File) Forbid() { f.limit = 0 }

// BeginSend makes the file inline with a flush, which uses up the permission.
func (f *File) BeginSend() { *f = File{active: true, sending: true} }

// EndSend follows when that flush is durable, or has ended with an evicted session.
func (f *File) EndSend() { f.sending = false }

// Apply takes what a cap message says. The message may have crossed the flush of BeginSend (I4), so
// the file stays inline meanwhile, unless it has been truncated since.
func (f *File) Apply(inline, truncated bool) {
	f.sending = f.sending && !truncated
	f.active = inline || f.sending
}

// Cache stores the content of an inline file that has none cached.
func (f *File) Cache(data []byte) { f.data = data }

// Uncache forgets the content, and returns its length.
func (f *File) Uncache() int {
	n := len(f.data)
	f.data = nil
	return n
}
