package serverpod

import (
	"context"
	"errors"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/kubeapi"
)

const (
	// setLabel names the StatefulSet of a pod. The pods of version 0.5.0 lack it.
	setLabel       = "capstan-fs.github.io/server"
	revisionLabel  = "controller-revision-hash"
	strategyRecord = "capstan-fs.github.io/update-strategy" // an annotation of the StatefulSet
)

// rollout replaces the outdated pod of one node. Kubernetes would replace those of all StatefulSets at once,
// whatever the budget says.
type rollout struct {
	api      *kubeapi.Client
	selector string
	node     string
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
			return r.api.Evict(ctx, pod)
		}
	}
	return nil
}

// outdated chooses among the pods of a node. One of version 0.5.0 runs beside its successor, and goes first.
func outdated(set kubeapi.StatefulSet, pods []kubeapi.Pod) (chosen kubeapi.Pod, found bool) {
	if set.Metadata.Annotations[strategyRecord] != "RollingUpdate" || set.Status.ObservedGeneration < set.Metadata.Generation {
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
