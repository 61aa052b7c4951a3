// Package attach records which nodes use which volumes. The records are empty directories of the
// file system, out of reach of any volume's key:
//
//	/.csi/nodes/NODE
//	/.csi/attached/VOLUME/NODE
//	/.csi/exclusive/VOLUME    while attached, it admits no second node
//
// Two more are the targets of symbolic links:
//
//	/.csi/claims/VOLUME       the claim for which it was made, as JSON
//	/.csi/seal                the secret that encrypts keys on their way to the nodes
//
// The caller runs the changes to one volume in turn.
package attach

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
)

// Errors that callers act on.
var (
	ErrUnknownNode = errors.New("unknown node")
	ErrInUse       = errors.New("the volume is in use")
	ErrOtherMode   = errors.New("the volume is attached to this node with another access mode")
)

const (
	nodesDir     = ownrecords.CSI + "/nodes/"
	attachedDir  = ownrecords.CSI + "/attached/"
	exclusiveDir = ownrecords.CSI + "/exclusive/"
	maxNodeID    = 253 // as a Kubernetes node's name
)

// CheckNodeID refuses an id that cannot be a file name.
func CheckNodeID(id string) error {
	if id == "" || id[0] == '.' || len(id) > maxNodeID || strings.ContainsAny(id, "/\x00") {
		return fmt.Errorf("%w %q: an id has 1 to %d bytes, no slash and no leading dot", ErrUnknownNode, id, maxNodeID)
	}
	return nil
}

// Registry holds the records of one cluster.
type Registry struct{ env *connect.Env }

// New does not connect yet.
func New(env *connect.Env) *Registry { return &Registry{env} }

// Register records that a node exists.
func (r *Registry) Register(ctx context.Context, node string) error {
	return r.withSession(ctx, func(s session) error { return s.mkdirAll(nodesDir + node) })
}

// CheckRegistered returns ErrUnknownNode for a node that has never registered.
func (r *Registry) CheckRegistered(ctx context.Context, node string) error {
	return r.withSession(ctx, func(s session) error {
		_, err := s.walk(nodesDir+node, false)
		if errors.Is(err, syscall.ENOENT) {
			return fmt.Errorf("%w %q: no driver has run there", ErrUnknownNode, node)
		}
		return err
	})
}

// Nodes lists the nodes to which a volume is attached.
func (r *Registry) Nodes(ctx context.Context, volume string) (nodes []string, err error) {
	err = r.withSession(ctx, func(s session) error {
		nodes, err = s.list(attachedDir + volume)
		return err
	})
	return nodes, err
}

// CheckFree returns ErrInUse if a volume is attached to a node other than except.
func (r *Registry) CheckFree(ctx context.Context, volume, except string) error {
	nodes, err := r.Nodes(ctx, volume)
	if nodes = slices.DeleteFunc(nodes, func(n string) bool { return n == except }); len(nodes) > 0 {
		return inUse(volume, nodes)
	}
	return err
}

func inUse(volume string, nodes []string) error {
	return fmt.Errorf("%w: %s is attached to node %s", ErrInUse, volume, strings.Join(nodes, ", "))
}

// Attach records an attachment. It fails with ErrInUse if that would put an exclusive one beside
// another.
func (r *Registry) Attach(ctx context.Context, volume, node string, exclusive bool) error {
	return r.withSession(ctx, func(s session) error {
		nodes, err := s.list(attachedDir + volume)
		if err != nil {
			return err
		}
		_, err = s.walk(exclusiveDir+volume, false)
		wasExclusive := err == nil
		switch err = ignoreAbsent(err); {
		case err != nil:
		case len(nodes) == 0 && exclusive:
			err = s.mkdirAll(exclusiveDir + volume)
		case len(nodes) == 0:
			err = s.rmdir(exclusiveDir + volume)
		case !slices.Contains(nodes, node) && (exclusive || wasExclusive):
			err = inUse(volume, nodes)
		case exclusive != wasExclusive:
			err = ErrOtherMode
		}
		if err != nil {
			return err
		}
		return s.mkdirAll(attachedDir + volume + "/" + node)
	})
}

// Detach removes an attachment, if there is one.
func (r *Registry) Detach(ctx context.Context, volume, node string) error {
	return r.withSession(ctx, func(s session) error {
		for _, dir := range []string{attachedDir + volume + "/" + node, attachedDir + volume, exclusiveDir + volume} {
			if err := s.rmdir(dir); errors.Is(err, syscall.ENOTEMPTY) {
				break
			} else if err != nil {
				return err
			}
		}
		return nil
	})
}
