package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// Adapters for the operations that are not components yet.

const (
	ok           = errno.OK
	parked       = errno.Parked
	resting      = errno.Detached
	redirected   = errno.Redirected
	ePERM        = errno.EPERM
	eNOENT       = errno.ENOENT
	eINTR        = errno.EINTR
	eIO          = errno.EIO
	e2BIG        = errno.E2BIG
	eAGAIN       = errno.EAGAIN
	eACCES       = errno.EACCES
	eBUSY        = errno.EBUSY
	eEXIST       = errno.EEXIST
	eXDEV        = errno.EXDEV
	eNOTDIR      = errno.ENOTDIR
	eISDIR       = errno.EISDIR
	eINVAL       = errno.EINVAL
	eFBIG        = errno.EFBIG
	eNOSPC       = errno.ENOSPC
	eROFS        = errno.EROFS
	eMLINK       = errno.EMLINK
	eRANGE       = errno.ERANGE
	eDEADLK      = errno.EDEADLK
	eNAMETOOLONG = errno.ENAMETOOLONG
	eNOLCK       = errno.ENOLCK
	eNOSYS       = errno.ENOSYS
	eNOTEMPTY    = errno.ENOTEMPTY
	eNODATA      = errno.ENODATA
	eOVERFLOW    = errno.EOVERFLOW
	eOPNOTSUPP   = errno.EOPNOTSUPP
	eTIMEDOUT    = errno.ETIMEDOUT
	eSTALE       = errno.ESTALE
)

type opDesc struct {
	name  string
	plan  func(r *Rank, q *request.Request) errno.Code
	apply func(r *Rank, q *request.Request) errno.Code
}

type entry = update.Entry

type boundOp struct {
	r *Rank
	*opDesc
}

func (o boundOp) Plan(q *request.Request) errno.Code  { return o.plan(o.r, q) }
func (o boundOp) Apply(q *request.Request) errno.Code { return o.apply(o.r, q) }

type describedOp struct {
	request.Op
	text string
}

func (o describedOp) String() string { return o.text }

func (r *Rank) internal(verb string, ino wire.Ino) *request.Request {
	return r.requests.Internal(verb, ino, boundOp{r, internalOps[verb]})
}

var internalOps = map[string]*opDesc{}

func init() {

	internalOps["unite"] = &opUnite
	internalOps["handover"] = &opHandOver
	internalOps["giveback"] = &opGiveBack
}

type requestExt struct {
	kept    errno.Code // why another rank does not give a directory back
	wish    *wish      // of one of the rank's own
	strayed int8       // how often the name of a directory had left the rank that was to take it
}

func ext(q *request.Request) *requestExt { return request.State[requestExt](q) }
