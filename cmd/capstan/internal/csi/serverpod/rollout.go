package serverpod

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/kubeapi"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/maintain"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

const (
	// setLabel names the StatefulSet of a pod. The pods of version 0.5.0 lack it.
	setLabel       = "capstan-fs.github.io/server"
	revisionLabel  = "controller-revision-hash"
	strategyRecord = "capstan-fs.github.io/update-strategy" // an annotation of the StatefulSet
	rollingUpdate  = "RollingUpdate"
)

// rollout replaces the outdated pod of one node. Kubernetes would replace those of all StatefulSets at once,
// whatever the budget says.
type rollout struct {
	api      *kubeapi.Client
	selector string
	secret   string
	node     string
	confPath string
	log      zerolog.Logger
}

func (r rollout) run(ctx context.Context) {
	for said := ""; pause(ctx); {
		if err := r.step(ctx); err != nil && err.Error() != said && ctx.Err() == nil {
			said = err.Error()
			r.log.Info().Err(err).Msg("this node's pod is not replaced")
		}
	}
}

func (r rollout) step(ctx context.Context) error {
	pods, err := r.api.Pods(ctx, r.selector, r.node)
	if err != nil {
		return err
	}
	for _, own := range pods {
		name := own.Metadata.Labels[setLabel]
		if name == "" {
			continue
		}
		set, err := r.api.StatefulSet(ctx, name)
		if errors.Is(err, kubeapi.ErrNotFound) { // the node has left the list
			return nil
		}
		if err != nil {
			return err
		}
		if pod, found := outdated(set, pods); found {
			return r.evict(ctx, pod)
		}
	}
	return nil
}

// evict does not rely on the budget alone for a pod that serves. The budget counts the servers that a change
// without the hooks has left behind, and learns only from the next probes that a server has gone.
func (r rollout) evict(ctx context.Context, pod kubeapi.Pod) error {
	if pod.Healthy() && pod.Metadata.Labels[setLabel] != "" { // a server of version 0.5.0 has not reported its name
		b, err := readBoard(ctx, r.api, r.secret)
		if err != nil {
			return err
		}
		all, err := r.api.Pods(ctx, r.selector, "")
		if err != nil {
			return err
		}
		if node := unlisted(all, b.nodes); node != "" {
			return fmt.Errorf("%s runs a server, but is not in servers.nodes: run `helm upgrade` with the right list", node)
		}
		if err := r.checkStop(ctx, b.serverOf(r.node)); err != nil {
			return err
		}
	}
	return r.api.Evict(ctx, pod)
}

// unlisted returns a node that is not in the chart's list, and whose pod the budget counts.
func unlisted(pods []kubeapi.Pod, nodes []string) string {
	for _, pod := range pods {
		if pod.Healthy() && len(nodes) > 0 && !slices.Contains(nodes, pod.Spec.NodeName) {
			return pod.Spec.NodeName
		}
	}
	return ""
}

// checkStop accepts what no waiting would change, as the probe does.
func (r rollout) checkStop(ctx context.Context, server string) error {
	local, err := conf.Load(r.confPath)
	if err != nil {
		return err
	}
	env, err := daemonKeyEnv(local)
	if err != nil {
		return err
	}
	cluster, err := maintain.Dial(ctx, env, time.Now())
	if err != nil {
		return err
	}
	defer cluster.Close()
	verdict, err := cluster.OKToStop(ctx, []string{server}, time.Now())
	if err == nil && slices.ContainsFunc(verdict.Reasons, func(r maintain.Reason) bool { return !r.Lasting }) {
		return errors.New(verdict.Why())
	}
	return err
}

// outdated chooses among the pods of a node. One of version 0.5.0 runs beside its successor, and goes first.
func outdated(set kubeapi.StatefulSet, pods []kubeapi.Pod) (chosen kubeapi.Pod, found bool) {
	if set.Metadata.Annotations[strategyRecord] != rollingUpdate || set.Status.ObservedGeneration < set.Metadata.Generation {
		return chosen, false
	}
	for _, pod := range pods {
		switch labels := pod.Metadata.Labels; {
		case pod.Metadata.DeletionTimestamp != "":
		case labels[setLabel] == "":
			return pod, true
		case labels[revisionLabel] != set.Status.UpdateRevision:
			chosen, found = pod, true
		}
	}
	return chosen, found
}
