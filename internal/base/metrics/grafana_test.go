package metrics

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	selectors = regexp.MustCompile(`(\w+)\{([^}]*)\}`)
	matchers  = regexp.MustCompile(`(\w+)="([^"]*)"`)
	groupings = regexp.MustCompile(`\b(?:by|on) \(([^)]*)\)|\{\{(\w+)\}\}`)
	word      = regexp.MustCompile(`\w+`)
)

// checkQuery returns the first metric, label or label value of a query and its legend that does not exist.
func checkQuery(expr, legend string) error {
	labels := []string{"job", "instance", "daemon"} // of every sample
	found := selectors.FindAllStringSubmatch(expr, -1)
	if len(found) == 0 || len(found) != strings.Count(expr, "capstan_") {
		return errors.New("every metric needs a selector with the job")
	}
	for _, selector := range found {
		def := byName[selector[1]]
		if def != nil && def.Type == Histogram {
			return fmt.Errorf("%s needs a suffix", def.Name)
		}
		for _, suffix := range []string{"_bucket", "_sum", "_count"} {
			if h := byName[strings.TrimSuffix(selector[1], suffix)]; h != nil && h.Type == Histogram {
				def, labels = h, append(labels, "le")
			}
		}
		if def == nil {
			return fmt.Errorf("there is no %s", selector[1])
		}
		labels = append(labels, def.Labels...)
		equal := matchers.FindAllStringSubmatch(selector[2], -1)
		if len(equal) != strings.Count(selector[2], ",")+1 || equal[0][0] != `job="$job"` {
			return fmt.Errorf("%s must select the job first, and use only =", selector[0])
		}
		for _, m := range equal[1:] {
			if !slices.Contains(def.Labels, m[1]) || !slices.Contains(word.FindAllString(def.Help, -1), m[2]) {
				return fmt.Errorf("%s has no %s", def.Name, m[0])
			}
		}
	}
	for _, grouping := range groupings.FindAllStringSubmatch(expr+legend, -1) {
		for _, label := range word.FindAllString(grouping[1]+grouping[2], -1) {
			if !slices.Contains(labels, label) {
				return fmt.Errorf("there is no label %s", label)
			}
		}
	}
	return nil
}

func TestGrafanaQueriesWhatExists(t *testing.T) {
	type panel struct {
		Type, Title string
		Targets     []struct{ Expr, LegendFormat string }
	}
	var dashboard struct {
		Panels     []panel
		Templating struct {
			List []struct{ Type, Query string }
		}
	}
	text, err := os.ReadFile("../../../deploy/prometheus/grafana.json")
	if err == nil {
		err = json.Unmarshal(text, &dashboard)
	}
	if err != nil || len(dashboard.Panels) == 0 {
		t.Fatalf("no panels: %v", err)
	}
	for _, p := range dashboard.Panels {
		if len(p.Targets) == 0 && p.Type != "row" {
			t.Errorf("%s has no query", p.Title)
		}
		for _, target := range p.Targets {
			if err := checkQuery(target.Expr, target.LegendFormat); err != nil {
				t.Errorf("%s: %v", p.Title, err)
			}
		}
	}
	for _, v := range dashboard.Templating.List {
		if name := regexp.MustCompile(`capstan_\w+`).FindString(v.Query); v.Type == "query" && byName[name] == nil {
			t.Errorf("there is no metric for %s", v.Query)
		}
	}
	for _, wrong := range []string{`capstan_nothing{job="$job"}`, `capstan_mon_pgs{job="$job", state="clea"}`, `capstan_mon_pgs{job="$job", op="clean"}`,
		`sum by (op) (capstan_mon_pgs{job="$job"})`, `capstan_mon_pgs_bucket{job="$job"}`, `capstan_mon_pgs`} {
		if checkQuery(wrong, "") == nil {
			t.Errorf("%s passes", wrong)
		}
	}
}
