package metrics

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// Text returns the metrics of one daemon and of its process in the Prometheus text format.
func Text(daemon string, src Source) (string, error) {
	families, err := newRegistry(&collector{sources: map[string]Source{daemon: src}}).Gather()
	var b strings.Builder
	for _, f := range families {
		_, werr := expfmt.MetricFamilyToText(&b, f)
		err = errors.Join(err, werr)
	}
	return b.String(), err
}

func newRegistry(c *collector) *prometheus.Registry {
	reg := prometheus.NewRegistry()
	reg.MustRegister(c, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return reg
}

// ListenHost serves the metrics of several processes on one address. For each scrape, fetch
// returns the Text of every daemon by name, or "" for one that does not answer.
func ListenHost(addr string, fetch func() map[string]string) (*Server, error) {
	silent := func(name string) prometheus.Gatherer {
		role, _, _ := strings.Cut(name, ".")
		reg := prometheus.NewRegistry()
		reg.MustRegister(&collector{sources: map[string]Source{name: func(k *Sink) { k.Put("up", 0, role) }}})
		return reg
	}
	return listen(addr, nil, prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		var all prometheus.Gatherers
		for name, text := range fetch() {
			if text == "" {
				all = append(all, silent(name))
			} else {
				all = append(all, daemonText{name, text})
			}
		}
		return all.Gather()
	}))
}

// daemonText gathers from a daemon's Text. It adds the daemon label to the metrics of the process.
type daemonText struct{ name, text string }

func (d daemonText) Gather() ([]*dto.MetricFamily, error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(d.text))
	if err != nil {
		return nil, fmt.Errorf("metrics of %s: %w", d.name, err)
	}
	for name, f := range families {
		if strings.HasPrefix(name, "capstan_") {
			continue
		}
		for _, m := range f.Metric {
			m.Label = append(m.Label, &dto.LabelPair{Name: new("daemon"), Value: &d.name})
		}
	}
	return slices.Collect(maps.Values(families)), nil
}
