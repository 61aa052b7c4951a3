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
)

// stopPatience is how long an upgrade waits until servers may stop.
const stopPatience = 20 * time.Second

// Upgrade describes a change of the chart's values or version.
type Upgrade struct {
	Nodes    []string // the new list
	Secret   string
	Selector string
	OldSet   string // the StatefulSet of version 0.5.0
}

// Prepare refuses an upgrade that would stop servers which the cluster needs. It also frees the pods of version
// 0.5.0 from their StatefulSet, which Helm would delete with all of them at once.
func (u Upgrade) Prepare(ctx context.Context) error {
	api, err := kubeapi.InPod()
	if err != nil {
		return err
	}
	pods, err := api.Pods(ctx, u.Selector, "")
	if err != nil {
		return err
	}
	var leaving []string
	for _, pod := range pods {
		switch node := pod.Spec.NodeName; {
		case node == "" || slices.Contains(u.Nodes, node):
		case pod.Metadata.Labels[setLabel] == "":
			return fmt.Errorf("%s runs a server of an earlier chart: upgrade with the same servers.nodes first", node)
		default:
			leaving = append(leaving, node)
		}
	}
	if len(leaving) > 0 {
		if err := u.checkLeaving(ctx, api, leaving); err != nil {
			return fmt.Errorf("%s cannot leave servers.nodes now: %w", strings.Join(leaving, ", "), err)
		}
	}
	for err = api.OrphanPods(ctx, u.OldSet); err == nil && pause(ctx); { // it stays until its pods are free
		_, err = api.StatefulSet(ctx, u.OldSet)
	}
	if errors.Is(err, kubeapi.ErrNotFound) {
		return nil
	}
	return errors.Join(err, ctx.Err())
}

func (u Upgrade) checkLeaving(ctx context.Context, api *kubeapi.Client, nodes []string) error {
	b, err := readBoard(ctx, api, u.Secret)
	if err != nil || b.admin == nil { // without a cluster, a wrong list can only be corrected
		return err
	}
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
	if err != nil {
		return err
	}
	var members []string
	for _, row := range rows {
		if slices.ContainsFunc(nodes, func(node string) bool { return b.serverOf(node) == row.Name }) {
			members = append(members, row.Name)
		}
	}
	if len(members) == 0 {
		return nil
	}
	verdict, err := cluster.OKToStop(ctx, members, deadline)
	if err != nil || verdict.Safe {
		return err
	}
	return fmt.Errorf("%s; wait until all servers are ready, or run `capstan server retire` first", verdict.Why())
}
