// Package changestate tracks the client's own requests that change one inode and have not ended. While
// there are some, the rank's messages may be older than the cache, and some calls must wait.
package changestate

import "github.com/capstan-fs/capstan/client/internal/session"

// Requests are those of one inode. The inode's lock guards them.
type Requests struct {
	async            int
	attrs            int
	truncations      int
	earlyTruncate    bool
	promisedTruncate bool
	asyncTruncate    bool
	replays          int
	creation         *session.Call
}

// Async counts the asynchronous requests that the rank has yet to run.
func (r *Requests) Async() int { return r.async }

// BeginAsync follows a request whose outcome the client has predicted.
func (r *Requests) BeginAsync() { r.async++ }

// EndAsync follows when the rank has run it, and reports whether it was the last.
func (r *Requests) EndAsync() (last bool) {
	r.async--
	return r.async == 0
}

// Attrs counts the setattr and xattr requests in progress.
func (r *Requests) Attrs() int { return r.attrs }

// BeginAttrs counts a setattr or xattr request until EndAttrs records its reply.
func (r *Requests) BeginAttrs() { r.attrs++ }

// EndAttrs follows its reply.
func (r *Requests) EndAttrs() { r.attrs-- }

// Truncations counts those for which a caller is waiting.
func (r *Requests) Truncations() int { return r.truncations }

// BeginTruncate counts a truncation from before its caps are given up until EndTruncate.
func (r *Requests) BeginTruncate() { r.truncations++ }

// EndTruncate follows when the caller has its answer.
func (r *Requests) EndTruncate() { r.truncations-- }

// EarlyTruncate reports whether the rank has yet to reply to a truncation that the kernel may have been
// told is done. Local calls on the file wait meanwhile.
func (r *Requests) EarlyTruncate() bool { return r.earlyTruncate }

// BeginEarlyTruncate precedes the request of such a truncation.
func (r *Requests) BeginEarlyTruncate() { r.earlyTruncate = true }

// EndEarlyTruncate follows the rank's reply.
func (r *Requests) EndEarlyTruncate() { r.earlyTruncate, r.promisedTruncate = false, false }

// PromiseTruncate precedes the early answer. Until then a successor process can finish the kernel's request.
func (r *Requests) PromiseTruncate() { r.promisedTruncate = true }

// PromisedTruncate reports whether the kernel has had that answer, and the rank has not replied.
func (r *Requests) PromisedTruncate() bool { return r.promisedTruncate }

// AsyncTruncate reports whether one of the asynchronous requests is a truncation. The size and the I/O
// caps in the rank's messages are then outdated.
func (r *Requests) AsyncTruncate() bool { return r.asyncTruncate }

// BeginAsyncTruncate accompanies BeginAsync for a truncation.
func (r *Requests) BeginAsyncTruncate() { r.asyncTruncate = true }

// EndAsyncTruncate follows when the rank has run a truncation, and reports whether one was awaited.
func (r *Requests) EndAsyncTruncate() (awaited bool) {
	awaited = r.asyncTruncate
	r.asyncTruncate = false
	return awaited
}

// Replays counts the requests that the rank's next holder has yet to run again.
func (r *Requests) Replays() int { return r.replays }

// BeginReplay follows when a request was sent to that holder.
func (r *Requests) BeginReplay() { r.replays++ }

// EndReplay follows when it is settled. The inode may have been cached only after BeginReplay.
func (r *Requests) EndReplay() { r.replays = max(0, r.replays-1) }

// Creating reports whether the file's creation is not durable yet. No data may be stored until it is.
func (r *Requests) Creating() bool { return r.creation != nil }

// BeginCreation follows the early reply to the call that has made the file.
func (r *Requests) BeginCreation(cl *session.Call) { r.creation = cl }

// EndCreation follows when a call is settled, and reports whether it was the one that made the file.
func (r *Requests) EndCreation(cl *session.Call) bool {
	if r.creation != cl {
		return false
	}
	r.creation = nil
	return true
}

// Evicted forgets what only the evicted session could have ended. Callers end the rest as usual.
func (r *Requests) Evicted() {
	r.creation = nil
	r.replays = 0
}
