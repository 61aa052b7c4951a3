package kubeapi

import (
	"context"
	"net/http"
	"net/url"
	"slices"
)

// Metadata is the part that all objects have.
type Metadata struct {
	Name              string            `json:"name,omitempty"`
	UID               string            `json:"uid,omitempty"`
	ResourceVersion   string            `json:"resourceVersion,omitempty"`
	Generation        int64             `json:"generation,omitempty"`
	DeletionTimestamp string            `json:"deletionTimestamp,omitempty"`
	Labels            map[string]string `json:"labels,omitempty"`
	Annotations       map[string]string `json:"annotations,omitempty"`
}

// Secret has some entries. In a patch, a nil value removes one.
type Secret struct {
	Metadata Metadata          `json:"metadata"`
	Data     map[string][]byte `json:"data"`
}

// Secret reads one.
func (c *Client) Secret(ctx context.Context, name string) (Secret, error) {
	return get[Secret](ctx, c, c.core("secrets/"+name))
}

// PatchSecret changes entries. With a version, it fails if the Secret has changed since.
func (c *Client) PatchSecret(ctx context.Context, name, version string, entries map[string][]byte) error {
	return send(ctx, c, http.MethodPatch, c.core("secrets/"+name), Secret{Metadata{ResourceVersion: version}, entries})
}

// Pod is what Capstan needs to know of one.
type Pod struct {
	Metadata Metadata `json:"metadata"`
	Spec     struct {
		NodeName string `json:"nodeName"`
	} `json:"spec"`
	Status struct {
		Conditions []Condition `json:"conditions"`
	} `json:"status"`
}

// Condition is a part of a pod's status.
type Condition struct {
	Type   string `json:"type"`
	Status string `json:"status"`
}

// Healthy reports whether a disruption budget counts the pod.
func (p Pod) Healthy() bool {
	return p.Metadata.DeletionTimestamp == "" && slices.Contains(p.Status.Conditions, Condition{"Ready", "True"})
}

// Pods lists those with the given labels. If node is not empty, it lists only the pods there.
func (c *Client) Pods(ctx context.Context, labels, node string) ([]Pod, error) {
	query := url.Values{"labelSelector": {labels}}
	if node != "" {
		query.Set("fieldSelector", "spec.nodeName="+node)
	}
	list, err := get[struct {
		Items []Pod `json:"items"`
	}](ctx, c, c.core("pods?"+query.Encode()))
	return list.Items, err
}

// Evict deletes a pod as a drain does. It returns ErrBudget while the pod has to stay.
func (c *Client) Evict(ctx context.Context, pod Pod) error {
	var eviction struct {
		APIVersion    string   `json:"apiVersion"`
		Kind          string   `json:"kind"`
		Metadata      Metadata `json:"metadata"`
		DeleteOptions struct {
			Preconditions Metadata `json:"preconditions"` // so that it cannot hit a successor of the same name
		} `json:"deleteOptions"`
	}
	eviction.APIVersion, eviction.Kind = "policy/v1", "Eviction"
	eviction.Metadata.Name = pod.Metadata.Name
	eviction.DeleteOptions.Preconditions.UID = pod.Metadata.UID
	return send(ctx, c, http.MethodPost, c.core("pods/"+pod.Metadata.Name+"/eviction"), eviction)
}

// StatefulSet is what Capstan needs to know of one.
type StatefulSet struct {
	Metadata Metadata `json:"metadata"`
	Status   struct {
		ObservedGeneration int64  `json:"observedGeneration"`
		UpdateRevision     string `json:"updateRevision"`
	} `json:"status"`
}

// StatefulSet reads one.
func (c *Client) StatefulSet(ctx context.Context, name string) (StatefulSet, error) {
	return get[StatefulSet](ctx, c, c.apps("statefulsets/"+name))
}

// StatefulSets lists those with the given labels.
func (c *Client) StatefulSets(ctx context.Context, labels string) ([]StatefulSet, error) {
	list, err := get[struct {
		Items []StatefulSet `json:"items"`
	}](ctx, c, c.apps("statefulsets?"+url.Values{"labelSelector": {labels}}.Encode()))
	return list.Items, err
}

// DeleteStatefulSet deletes a StatefulSet, whose pods then stop.
func (c *Client) DeleteStatefulSet(ctx context.Context, name string) error {
	_, err := c.request(ctx, http.MethodDelete, c.apps("statefulsets/"+name+"?propagationPolicy=Background"), nil)
	return err
}

// OrphanPods deletes a StatefulSet, and leaves its pods running.
func (c *Client) OrphanPods(ctx context.Context, statefulSet string) error {
	_, err := c.request(ctx, http.MethodDelete, c.apps("statefulsets/"+statefulSet+"?propagationPolicy=Orphan"), nil)
	return err
}

// NodeLabels returns those of a node.
func (c *Client) NodeLabels(ctx context.Context, node string) (map[string]string, error) {
	object, err := get[struct {
		Metadata Metadata `json:"metadata"`
	}](ctx, c, "/api/v1/nodes/"+node)
	return object.Metadata.Labels, err
}
