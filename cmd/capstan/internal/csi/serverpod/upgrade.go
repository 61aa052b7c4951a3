package serverpod

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/kubeapi"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/maintain"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

// stopPatience is how long an upgrade waits until servers may stop.
const stopPatience = 20 * time.Second

// Upgrade describes a change of the chart's values or version, by `helm upgrade` or `helm rollback`.
type Upgrade struct {
	Revision
	Nodes    []string // the new list
	Secret   string
	Selector string
	OldSet   string // the StatefulSet of version 0.5.0
}

// Prepare refuses a change that would stop servers which the cluster needs, and otherwise deletes the servers
// that leave. It also frees the pods of version 0.5.0 from their StatefulSet, which Helm would delete with all
// of them at once.
func (u Upgrade) Prepare(ctx context.Context) error {
	err := u.prepare(ctx)
	if err != nil && u.Rollback {
		return fmt.Errorf("%w\nHelm now keeps this rollback pending, and refuses upgrades until you run "+
			"`kubectl -n %s delete secrets -l owner=helm,name=%s,status=pending-rollback`",
			err, printable.Word(u.Namespace), printable.Word(u.Release))
	}
	return err
}

func (u Upgrade) prepare(ctx context.Context) error {
	api, err := kubeapi.InPod()
	if err != nil {
		return err
	}
	now, c, err := u.look(ctx, api)
	if err != nil {
		return err
	}
	if err := u.check(ctx, api, c); err != nil {
		return err
	}
	if err := deleteSets(ctx, api, u.surplus(now)); err != nil {
		return err
	}
	for err = api.OrphanPods(ctx, u.OldSet); err == nil && pause(ctx); { // it stays until its pods are free
		_, err = api.StatefulSet(ctx, u.OldSet)
	}
	if errors.Is(err, kubeapi.ErrNotFound) {
		return nil
	}
	return errors.Join(err, ctx.Err())
}

// look reads what runs now, and says what the revision would do to it.
func (u Upgrade) look(ctx context.Context, api *kubeapi.Client) (now release, c change, err error) {
	if now.pods, err = api.Pods(ctx, u.Selector, ""); err != nil {
		return now, c, err
	}
	if len(u.Digests) > 0 { // the chart of version 0.6.0 does not allow this request
		if now.sets, err = api.StatefulSets(ctx, u.Selector); err != nil {
			return now, c, err
		}
	}
	// A damaged admin configuration must not keep a change from making servers idle, so this reads no board.
	secret, err := api.Secret(ctx, u.Secret)
	if err != nil && !errors.Is(err, kubeapi.ErrNotFound) {
		return now, c, err
	}
	now.idle = strings.Fields(string(secret.Data[idleEntry]))
	c, err = u.plan(now)
	return now, c, err
}

func (u Upgrade) check(ctx context.Context, api *kubeapi.Client, c change) error {
	if len(c.leaving) == 0 && !c.dropsDown {
		return nil
	}
	b, err := readBoard(ctx, api, u.Secret)
	if err != nil || b.admin == nil { // without a cluster, a wrong list can only be corrected
		return err
	}
	if c.dropsDown { // needs no quorum, which may be lost with that server
		if err := c.checkRestarts(); err != nil || len(c.leaving) == 0 {
			return err
		}
	}
	if err := checkLeaving(ctx, b, c); err != nil {
		return fmt.Errorf("%s cannot stop now: %w", strings.Join(c.leaving, ", "), err)
	}
	_, after, err := u.look(ctx, api)
	if err == nil && !after.equal(c) {
		return errors.New("another change or a drain has come in between: try again")
	}
	return err
}

func checkLeaving(ctx context.Context, b board, c change) error {
	env, err := connect.ToolEnv(b.admin)
	if err != nil {
		return err
	}
	deadline := time.Now().Add(stopPatience)
	cluster, err := maintain.Dial(ctx, env, deadline)
	if err != nil {
		return err
	}
	defer cluster.Close()
	rows, err := cluster.Servers(ctx)
	if err != nil || len(b.members(rows, c.leaving)) == 0 {
		return err
	}
	verdict, err := cluster.OKToStop(ctx, b.members(rows, slices.Concat(c.leaving, c.stopping)), deadline)
	if err != nil {
		return err
	}
	if !verdict.Safe {
		return fmt.Errorf("%s; wait until all servers are ready, or run `capstan server retire` first", verdict.Why())
	}
	return c.checkRestarts()
}

// Uninstall deletes the servers' StatefulSets, which Helm keeps.
func Uninstall(ctx context.Context, selector string) error {
	if selector == "" {
		return errors.New("an empty selector would delete every StatefulSet of the namespace")
	}
	api, err := kubeapi.InPod()
	if err != nil {
		return err
	}
	sets, err := api.StatefulSets(ctx, selector)
	if err != nil {
		return err
	}
	var names []string
	for _, set := range sets {
		names = append(names, set.Metadata.Name)
	}
	return deleteSets(ctx, api, names)
}

func deleteSets(ctx context.Context, api *kubeapi.Client, names []string) error {
	for _, name := range names {
		if err := api.DeleteStatefulSet(ctx, name); err != nil && !errors.Is(err, kubeapi.ErrNotFound) {
			return err
		}
	}
	return nil
}
