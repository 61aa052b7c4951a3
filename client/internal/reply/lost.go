package reply

import (
	"path"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// Describe returns what is needed to report a change as lost, here or in a successor process.
func (a *Applier) Describe(cl *request.Call) mountstate.Unconfirmed {
	by, _ := cl.Author()
	return a.DescribeRequest(cl.Req, by)
}

// DescribeRequest is Describe for a request without a call.
func (a *Applier) DescribeRequest(req *wire.Request, by author.Author) mountstate.Unconfirmed {
	x := mountstate.Unconfirmed{Op: req.Op, UID: req.UID, By: mountstate.Program(by), Inodes: [...]wire.Ino{req.Ino, req.NewDir, req.GivenIno}}
	x.Name.Set(req.Name)
	for i, ino := range x.Inodes {
		if dir := a.Inodes.PartOf(ino); dir != nil {
			x.Inodes[i] = dir.Ino
		}
	}
	return x
}

// awaitConfirmation tells a successor process of a change that the rank has answered before it is durable.
// Asynchronous requests need no such record, since they are in the mount's state themselves.
func (a *Applier) awaitConfirmation(cl *request.Call) {
	state, m := a.Env.State, cl.Reply
	if state == nil || !m.Early || m.Errno != 0 || m.Existed || cl.Async || !cl.ByProgram() || !cl.Req.Op.Mutates() {
		return
	}
	x := a.Describe(cl)
	x.Rank = cl.Session.Rank
	x.Tid = cl.Req.Tid
	cl.Unconfirmed = state.Unconfirmed.Add(x)
}

func (a *Applier) confirm(cl *request.Call) {
	if cl.Unconfirmed != nil {
		a.Env.State.Unconfirmed.Remove(cl.Unconfirmed)
		cl.Unconfirmed = nil
	}
}

// Lost reports a change that a call has seen succeed, and that the file system does not have. The next fsync
// of what it has changed fails. x gives the path, the cause and the effect on syncs.
func (a *Applier) Lost(o *op.Op, change mountstate.Unconfirmed, x loss.Entry) loss.Number {
	x.What = change.Op.String()
	x.Ino = change.Inodes[2]
	x.Owner = change.UID
	x.By = []author.Author{author.Author(change.By)}
	x.FailsFsync = change.Inodes
	if change.Op == wire.OpUnlink || change.Op == wire.OpRmdir { // the file itself has lost nothing
		x.FailsFsync[2] = 0
	}
	n := a.Env.Losses.Add(x)
	for i, ino := range change.Inodes {
		mark := o.Mark()
		if in := a.Inodes.LockBy(o, a.Inodes.Directory, ino); in != nil {
			if x.FailsFsync[i] != 0 {
				in.Fail(x.Cause)
			}
			a.Caps.Void(in, false)
		}
		o.Unlock(mark)
	}
	a.Env.Log.Error().Err(x.Cause).Stringer("op", change.Op).Str("file", x.Path).Msg("a change is lost")
	return n
}

// PathOf returns the last known path of what a request names.
func (a *Applier) PathOf(req *wire.Request) string {
	return path.Join(a.Inodes.Directory(req.Ino).Path(), req.Name)
}
