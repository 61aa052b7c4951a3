// Package errno has the results of a request's steps.
package errno

// Code is a Linux error number, as a reply carries it, or a state of the request.
type Code uint32

// The error numbers that a rank uses.
const (
	OK           Code = 0
	EPERM        Code = 1
	ENOENT       Code = 2
	EINTR        Code = 4
	EIO          Code = 5
	E2BIG        Code = 7
	EAGAIN       Code = 11
	EACCES       Code = 13
	EBUSY        Code = 16
	EEXIST       Code = 17
	EXDEV        Code = 18
	ENOTDIR      Code = 20
	EISDIR       Code = 21
	EINVAL       Code = 22
	EFBIG        Code = 27
	ENOSPC       Code = 28
	EROFS        Code = 30
	EMLINK       Code = 31
	EDOM         Code = 33
	ERANGE       Code = 34
	EDEADLK      Code = 35
	ENAMETOOLONG Code = 36
	ENOLCK       Code = 37
	ENOSYS       Code = 38
	ENOTEMPTY    Code = 39
	ENODATA      Code = 61
	EOPNOTSUPP   Code = 95
	ETIME        Code = 62
	ETIMEDOUT    Code = 110
	EINPROGRESS  Code = 115
	ESTALE       Code = 116
	EDQUOT       Code = 122
	ECANCELED    Code = 125
)

// States, which no reply carries.
const (
	Parked     Code = 1<<31 + iota // the request waits, and will be planned again
	Detached                       // it keeps locks after its reply (ES6), until it is finished
	Redirected                     // another rank has the inode that it addresses
)
