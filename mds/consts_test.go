package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/distribute"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/placement"
)

const (
	ok           = errno.OK
	ePERM        = errno.EPERM
	eNOENT       = errno.ENOENT
	eINTR        = errno.EINTR
	eAGAIN       = errno.EAGAIN
	eACCES       = errno.EACCES
	eBUSY        = errno.EBUSY
	eEXIST       = errno.EEXIST
	eNOTDIR      = errno.ENOTDIR
	eISDIR       = errno.EISDIR
	eINVAL       = errno.EINVAL
	eFBIG        = errno.EFBIG
	eNOSPC       = errno.ENOSPC
	eROFS        = errno.EROFS
	eRANGE       = errno.ERANGE
	eDEADLK      = errno.EDEADLK
	eNAMETOOLONG = errno.ENAMETOOLONG
	eNOLCK       = errno.ENOLCK
	eNOTEMPTY    = errno.ENOTEMPTY
	eNODATA      = errno.ENODATA
	eOPNOTSUPP   = errno.EOPNOTSUPP
	eTIMEDOUT    = errno.ETIMEDOUT
	eSTALE       = errno.ESTALE
	eDOM         = errno.EDOM

	pinXattr         = placement.PinXattr
	sharedXattr      = distribute.Xattr
	distributedXattr = placement.DistributedXattr
	randomXattr      = placement.RandomXattr
)
