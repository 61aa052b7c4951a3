package namespace

import (
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/wire"
)

// Vxattr reads a virtual xattr.
func (n *Namespace) Vxattr(o *op.Op, in *inode.Inode, name string) ([]byte, error) {
	r := &wire.Request{Op: wire.OpGetvxattr, Ino: in.Ino, Xname: name}
	if prefix := name[:strings.LastIndexByte(name, '.')+1]; prefix == wire.QuotaReportXattr || prefix == wire.QuotaDirXattr {
		number, err := strconv.ParseUint(name[len(prefix):], 10, 64)
		switch notAdmin := permission.QuotaXattr(o, name); {
		case err != nil:
			return nil, syscall.ENODATA
		case prefix == wire.QuotaReportXattr:
			return n.Quotas.Report(o, in, wire.Owner(number), notAdmin == nil)
		case number != 0 && notAdmin != nil:
			return nil, notAdmin
		case number != 0:
			r.Ino = wire.Ino(number)
		}
		r.Xname = prefix
	}
	m, err := n.Requests.Ask(o, r)
	if err != nil {
		return nil, err
	}
	return slices.Clone(m.Value), nil
}
