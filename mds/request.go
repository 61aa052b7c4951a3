package mds

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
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

var ops [256]*opDesc

func init() {
	ops[wire.OpLookup] = &opLookup
	ops[wire.OpGetattr] = &opGetattr
	ops[wire.OpGetxattrs] = &opGetxattrs
	ops[wire.OpGetvxattr] = &opGetvxattr
	ops[wire.OpReaddir] = &opReaddir
	ops[wire.OpCreate] = &opCreate
	ops[wire.OpMkdir] = &opCreate
	ops[wire.OpMknod] = &opCreate
	ops[wire.OpSymlink] = &opCreate
	ops[wire.OpTmpfile] = &opTmpfile
	ops[wire.OpUnlink] = &opUnlink
	ops[wire.OpRmdir] = &opUnlink
	ops[wire.OpLink] = &opLink
	ops[wire.OpRename] = &opRename
	ops[wire.OpSetattr] = &opSetattr
	ops[wire.OpSetxattr] = &opSetxattr
	ops[wire.OpRmxattr] = &opSetxattr
	ops[wire.OpStatfs] = &opStatfs
}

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
	internalOps["cede"] = &opCede
	internalOps["part"] = &opPart

	internalOps["unite"] = &opUnite
	internalOps["handover"] = &opHandOver
	internalOps["giveback"] = &opGiveBack
}

type requestExt struct {
	windowed bool // the inodes of its part of a listing were read
	list     dirfrag.Listing
	home     *cache.Dentry
	kept     errno.Code    // why another rank does not give a directory back
	round    *replica.Push // what other ranks say of a directory that they have parts of
	sums     *rstat.Task   // what is on its way to the sums that it reads
	risen    []climb       // … and of the way up from what it is about
	pact     *pact         // several ranks do it together
	prep     *prep         // it is our part in another rank's pact
	wish     *wish         // of one of the rank's own
	strayed  int8          // how often the name of a directory had left the rank that was to take it
	access   requestAccess
}

func ext(q *request.Request) *requestExt { return request.State[requestExt](q) }

func (r *Rank) settle() { r.requests.Settle() }

func (r *Rank) initRequests() {
	h := requestHost{r}
	r.requests = request.NewPipeline(request.Deps{Env: &r.env, Log: &r.log, Cache: r.cache, Updates: r.updates,
		Engine: r.engine, Sessions: r.sessions, Subtrees: r.subtrees, Locator: r.locator, Frags: r.frags,
		Load: r.heat, Trace: &r.trace, Caps: r.caps, Recall: r.recall, Guard: h, Blocked: r.looksTooEarly,
		SettleLocks: r.replicas.Settle, Unfinished: r.tellAgain})
	r.sessions.Requests = r.requests
	for code, op := range ops {
		if op != nil {
			r.requests.Register(wire.Op(code), boundOp{r, op})
		}
	}
}

type requestHost struct{ *Rank }

func (r requestHost) WithinScope(s *sessions.Session, done func(subtree.Place)) func(subtree.Place) {
	return r.withinScope(s, done)
}

func (r requestHost) MayWrite(s *sessions.Session, in *cache.Inode) bool {
	return s.Policy == nil || s.Policy.MayWrite(accessFacts(in, confine.Unknown))
}

func (r requestHost) MayReplayFlush(s *sessions.Session, in *cache.Inode) bool {
	return r.mayReplayFlush(s, in)
}

func (r requestHost) Plan(q *request.Request) errno.Code                { return r.plan(q) }
func (r requestHost) Outside(s *sessions.Session, in *cache.Inode) bool { return r.leftScope(s, in) }
func (r requestHost) PermittedCaps(s *sessions.Session, in *cache.Inode, want caps.Bits) caps.Bits {
	return r.permittedCaps(s, in, want)
}
