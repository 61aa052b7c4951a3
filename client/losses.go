package client

import (
	"cmp"
	"context"
	"encoding/json"
	"os"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// ErrUnaccepted is the error of a Sync after a loss. It also wraps the cause, such as ErrLost.
var ErrUnaccepted = loss.ErrUnaccepted

// owner stands for the user who runs the client. All of its losses concern that user.
func owner() loss.Asker { return ownerIn(0) }

func ownerIn(session uint32) loss.Asker {
	uid := uint32(os.Geteuid())
	return loss.Asker{Author: author.Author{UID: uid, Session: session}, User: uid, Admin: true}
}

// askerOf counts the host's root as an administrator even if the key squashes it: the ledger belongs to the host.
func askerOf(o *op.Op) loss.Asker { return o.Asker(permission.Administers(o) || o.IsSquashedAdmin()) }

// Flush waits until everything that this client has is durable, or is recorded as lost.
// That includes the stores to mappings.
func (c *Client) Flush(ctx context.Context) error {
	o := c.env.Begin(&Caller{Cancel: ctx.Done()})
	err := c.kernel.WriteBackMappings(o)
	o.End()
	return cmp.Or(c.files.Flush(ctx), err)
}

// Sync is Flush that fails if anything is lost. A client without a mount reports each loss once, and
// may then destroy older files again. On a mount, the error lasts until the loss is accepted or its
// author's session has ended.
func (c *Client) Sync(ctx context.Context) error {
	if err := c.Flush(ctx); err != nil {
		return err
	}
	return c.vouchToOwner()
}

func (c *Client) vouchToOwner() error {
	o := c.env.Begin(nil)
	isAlone := c.mounted() == nil && c.env.State == nil
	o.End()
	asker := owner()
	return c.env.Losses.Vouch(loss.Asker{Author: asker.Author, User: asker.User, Admin: true, Alone: isAlone}, true)
}

// SyncFrom is Sync for a command in a session of this host, which gets each error at least once.
func (c *Client) SyncFrom(ctx context.Context, session uint32) error {
	if err := c.Flush(ctx); err != nil {
		return err
	}
	return c.env.Losses.Vouch(ownerIn(session), true)
}

// LossesFrom is Losses for such a command.
func (c *Client) LossesFrom(session uint32) LossReport {
	return c.env.Losses.Report(ownerIn(session), c.env.Holders.Stopped())
}

// SyncSession is Sync for one session of the user who runs the client. Other users' losses are no error.
func (c *Client) SyncSession(ctx context.Context, session uint32) error {
	if err := c.Flush(ctx); err != nil {
		return err
	}
	uid := uint32(os.Geteuid())
	return c.env.Losses.Vouch(loss.Asker{Author: author.Author{UID: uid, Session: session}, User: uid}, true)
}

// Vouch follows a Flush for one of a mount's users. It fails if that user has lost changes. With tell, the
// caller will see the error, so that the losses count as reported.
func (c *Client) Vouch(k *Caller, tell bool) error {
	if !c.env.Losses.Any() {
		return nil
	}
	o := c.env.Begin(k)
	asker := askerOf(o)
	o.End()
	if err := c.env.Losses.Vouch(asker, false); err == nil || !tell {
		return err
	}
	if k.Progress != nil { // so it fails also if this process dies before it replies
		k.Progress.Stage = mountstate.Uncertain
	}
	return c.env.Losses.Vouch(asker, true)
}

// Losses lists what this client has lost, and on a mount also what the earlier processes have.
func (c *Client) Losses() LossReport { return c.LossesFrom(0) }

// AcceptLosses ends the errors that lost changes cause, for all users, and counts those losses.
func (c *Client) AcceptLosses() int {
	count := c.env.Losses.AcceptAll(owner())
	if count > 0 {
		c.env.Log.Info().Int("losses", count).Msg("all losses are accepted")
	}
	return count
}

// acceptLosses accepts the losses of the caller's program, or with all those that concern the caller.
func (c *Client) acceptLosses(o *op.Op, all bool) {
	var count int
	if all {
		count = c.env.Losses.AcceptAll(askerOf(o))
	} else {
		count = c.env.Losses.Accept(o.Intent().By)
	}
	if count > 0 {
		c.env.Log.Info().Uint32("uid", o.UID).Uint32("pid", o.PID).Bool("all", all).Int("losses", count).Msg("losses are accepted")
	}
}

// lossesBelow encodes as many of the latest as fit an xattr.
func (c *Client) lossesBelow(o *op.Op, dir *inode.Inode) ([]byte, error) {
	asker := askerOf(o)
	var report LossReport
	o.Unlocked(func() { report = c.env.Losses.Report(asker, c.env.Holders.Stopped()) })
	report = report.Below(dir.Path())
	for {
		text, err := json.Marshal(report)
		if err != nil || len(text) <= wire.MaxXattrValue {
			return text, err
		}
		report = report.Latest(max(len(report.Losses), len(report.Stopped)) * 3 / 4)
	}
}
