package treecopy

import "github.com/capstan-fs/capstan/internal/base/nofollow"

type (
	node    = nofollow.Node
	inodeID = nofollow.ID
)

// inSource and inDestination say in which tree an error arose.
func inSource(err error) error      { return nofollow.Wrap("source", err) }
func inDestination(err error) error { return nofollow.Wrap("destination", err) }
