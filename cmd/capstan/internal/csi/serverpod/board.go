package serverpod

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/kubeapi"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/mon"
)

// The entries of the Secret. The chart writes the two lists, with a node on each line.
const (
	confEntry    = "capstan.conf"
	nodesEntry   = "servers"
	idleEntry    = "idle"
	reportPrefix = "server."
)

// report is what a node says of its disks.
type report struct {
	Blank   bool   `json:"blank,omitempty"`
	Problem string `json:"problem,omitempty"` // why it is neither blank nor a server

	Cluster string `json:"cluster,omitempty"`
	Server  string `json:"server,omitempty"`
	Monitor string `json:"monitor,omitempty"` // the address of its monitor, if it has one
}

// board is the content of the Secret.
type board struct {
	version string
	admin   *conf.Config // nil: there is none yet
	nodes   []string     // empty if the pods are not the chart's
	idle    []string
	reports map[string]report // by node
}

func readBoard(ctx context.Context, api *kubeapi.Client, name string) (board, error) {
	secret, err := api.Secret(ctx, name)
	if err != nil {
		return board{}, err
	}
	b := board{version: secret.Metadata.ResourceVersion, reports: map[string]report{},
		nodes: strings.Fields(string(secret.Data[nodesEntry])), idle: strings.Fields(string(secret.Data[idleEntry]))}
	for entry, text := range secret.Data {
		if node, isReport := strings.CutPrefix(entry, reportPrefix); isReport {
			var r report
			if err := json.Unmarshal(text, &r); err != nil {
				r = report{Problem: "its entry in the Secret is damaged"}
			}
			b.reports[node] = r
		}
	}
	if text := secret.Data[confEntry]; len(text) > 0 {
		if b.admin, err = conf.Parse(string(text)); err != nil {
			return board{}, fmt.Errorf("remove the entry %s of Secret %s, so that the servers write it again: %w", confEntry, name, err)
		}
	}
	return b, nil
}

// checkFounder says why a blank node may not create a cluster. founder applies if there is no list.
func (b board) checkFounder(node, founder string) error {
	for _, other := range slices.Sorted(maps.Keys(b.reports)) {
		if r := b.reports[other]; r.Cluster != "" && other != node {
			return fmt.Errorf("%s has data of cluster %s: waiting for a majority of its monitors", other, r.Cluster)
		}
	}
	if len(b.nodes) > 0 {
		founder = b.nodes[0]
	}
	if node != founder {
		return fmt.Errorf("the server on %s has not created the cluster", founder)
	}
	for _, other := range append([]string{node}, b.nodes...) {
		switch r := b.reports[other]; {
		case r.Problem != "":
			return fmt.Errorf("no cluster is created, since %s may have data: %s", other, r.Problem)
		case !r.Blank:
			return fmt.Errorf("no cluster is created until the server on %s has started, since it may have data", other)
		}
	}
	return nil
}

// monitors lists the addresses that the other servers of a cluster have reported for their monitors.
func (b board) monitors(cluster, node string) (addrs []string) {
	for other, r := range b.reports {
		if other != node && r.Cluster == cluster && r.Monitor != "" && (len(b.nodes) == 0 || slices.Contains(b.nodes, other)) {
			addrs = append(addrs, r.Monitor)
		}
	}
	slices.Sort(addrs)
	return addrs
}

// serverOf returns the name of a node's server. Before version 0.6.0, a reinstalled node got another.
func (b board) serverOf(node string) string {
	if name := b.reports[node].Server; name != "" {
		return name
	}
	return node
}

// members lists the servers of the cluster that are on the given nodes.
func (b board) members(cluster []mon.ServerRow, nodes []string) (names []string) {
	for _, row := range cluster {
		if slices.ContainsFunc(nodes, func(node string) bool { return b.serverOf(node) == row.Name }) {
			names = append(names, row.Name)
		}
	}
	return names
}

// servers lists those that have a pod.
func (b board) servers() (names []string) {
	for _, node := range b.nodes {
		names = append(names, b.serverOf(node))
	}
	return names
}
