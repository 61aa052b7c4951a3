package delegation

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Deletes reports whether an operation only takes a name away.
func Deletes(code wire.Op) bool { return code == wire.OpUnlink || code == wire.OpRmdir }

// OptionalDeletions returns the deletions among asynchronous requests that no later request needs.
func OptionalDeletions(inOrder []*wire.Request) map[*wire.Request]bool {
	type place struct {
		dir  wire.Ino
		name string
	}
	optional := map[*wire.Request]bool{}
	usedAgain, mustBeEmpty := map[place]bool{}, map[wire.Ino]bool{}
	for _, req := range slices.Backward(inOrder) {
		name := place{req.Ino, req.Name}
		switch {
		case !Deletes(req.Op):
			usedAgain[name] = true
			usedAgain[place{req.NewDir, req.NewName}] = true
		case usedAgain[name] || mustBeEmpty[req.Ino]:
			mustBeEmpty[req.GivenIno] = true
		default:
			optional[req] = true
		}
	}
	return optional
}
