package request

import (
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// change is the part of a Call by which a program changes the file system.
type change struct {
	attributed bool
	intent     op.Intent
	follows    author.Order // the last change before the call was made
	order      author.Order // 0: the program has no answer yet
	spared     bool
}

func changes(code wire.Op) bool {
	switch code {
	case wire.OpSnapCreate, wire.OpSnapGroup, wire.OpSnapDelete, wire.OpSnapSchedule, wire.OpSnapEdit:
		return true
	}
	return code.Mutates()
}

func (cl *Call) attribute(o *op.Op) {
	if changes(cl.Req.Op) {
		cl.change = change{attributed: true, intent: o.Intent(), follows: cl.sender.Env.LastOrder()}
	}
}

func (cl *Call) number() {
	if cl.change.attributed && cl.change.order == 0 {
		cl.change.order = cl.sender.Env.NextRequest()
	}
}

// Completed returns the call for an admitted change that the client answers itself.
func (s *Sender) Completed(o *op.Op, r *wire.Request) *Call {
	cl := s.New(r)
	cl.attribute(o)
	cl.number()
	return cl
}

// Author returns who has made an answered change, and when.
func (cl *Call) Author() (author.Author, author.Order) { return cl.change.intent.By, cl.change.order }

// NoteReached records that a change is durable. It may lack an answer.
func (cl *Call) NoteReached() {
	switch reached := &cl.sender.Env.Reached; {
	case cl.Removes():
		reached.NoteRemoval(cl.change.intent.By, cl.change.follows)
	case cl.change.attributed:
		reached.Note(cl.change.intent.By, cl.change.follows)
	}
}

// Removes reports whether a change may have deleted, truncated or replaced a file.
func (cl *Call) Removes() bool { return cl.change.intent.Removes() && !cl.change.spared }

// Spared records that a rename has found its new name free.
func (cl *Call) Spared() { cl.change.spared = true }

// Repeats makes a call of a reclaim count as the change that it repeats.
func (cl *Call) Repeats(original *Call) { cl.change = original.change }

// ByProgram reports whether the call is a change that a program has made.
func (cl *Call) ByProgram() bool { return cl.change.attributed }

// refused fails an unanswered change that is not admitted. The caps that it would have released go alone.
func (cl *Call) refused(to *session.Session) bool {
	if !cl.change.attributed || cl.change.order != 0 {
		return false
	}
	err := cl.sender.Env.Admit(cl.change.intent)
	if err == nil {
		return false
	}
	if cl.Session == nil {
		for _, u := range cl.Req.Release {
			to.SendUpdate(&u, true)
		}
	}
	to.Refuse(&cl.Call, err)
	return true
}
