package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mds"
)

// A caution says, before a command of the monitors runs, what it would take away. It returns "" for
// arguments that the monitors will refuse.
type caution func(ctx context.Context, env *connect.Env, args []string) (string, error)

func askMonitors[T any](ctx context.Context, env *connect.Env, words ...string) (answer T, _ error) {
	text, err := env.MonCommand(ctx, words...)
	if err != nil {
		return answer, err
	}
	return answer, json.Unmarshal(text, &answer)
}

// lastingChange takes the arguments of `pool set`.
func lastingChange(ctx context.Context, env *connect.Env, args []string) (string, error) {
	const suspectGrowth, usualPGs = 16, 1024
	name, setting, value := args[0], args[1], args[2]
	if setting == "ec" {
		_, value, _ = strings.Cut(value, "+") // the parity shards
	}
	count, notNumber := units.Count(value)
	n := int(min(count, math.MaxInt32))
	hasNumber := notNumber == nil && slices.Contains([]string{"size", "min_size", "pg_num", "ec"}, setting)
	if !hasNumber && setting != "failure_domain" && setting != "class" {
		return "", nil
	}
	pools, err := askMonitors[[]struct {
		Name    string `json:"name"`
		Size    int    `json:"size"`
		MinSize int    `json:"min_size"`
		PGNum   int    `json:"pg_num"`
		Domain  string `json:"failure_domain"`
	}](ctx, env, "pool", "ls")
	for _, p := range pools {
		switch {
		case p.Name != name:
		case setting == "failure_domain" && isNarrower(value, p.Domain):
			return fmt.Sprintf("pool %q may now keep several copies in one %s, and no longer survives its loss", name, p.Domain), nil
		case setting == "class" && value != "none" && isNarrower("host", p.Domain):
			return fewerDomains(ctx, env, name, value, p.Domain, p.Size)
		case setting == "size" && n < p.Size:
			return fmt.Sprintf("pool %q had %d replicas, and the OSDs now delete all but %d", name, p.Size, n), nil
		case setting == "min_size" && n < p.MinSize:
			return fmt.Sprintf("pool %q now acknowledges writes that are on %d disks, where it needed %d", name, n, p.MinSize), nil
		case setting == "min_size" && n > p.MinSize && n <= p.Size:
			return fmt.Sprintf("each PG of pool %q now stops serving while fewer than %d of its %d OSDs run, also if one is down already; "+
				"`capstan pool set %s min_size %d` undoes that", name, n, p.Size, printable.Word(name), p.MinSize), nil
		case setting == "ec" && n < p.Size-1:
			return fmt.Sprintf("the encoded data of pool %q survives the loss of %d of its disks, and its replicas that of %d",
				name, n, p.Size-1), nil
		case setting == "pg_num" && n > max(suspectGrowth*p.PGNum, usualPGs):
			return fmt.Sprintf("pool %q grows from %d to %d PGs, which cannot be undone: aim for 100 replicas of PGs on each OSD",
				name, p.PGNum, n), nil
		}
	}
	return "", err
}

// fewerDomains warns if a class lies in fewer racks or zones than a pool has replicas.
func fewerDomains(ctx context.Context, env *connect.Env, pool, class, domain string, size int) (string, error) {
	nodes, err := askMonitors[[]treeNode](ctx, env, "osd", "tree")
	withClass, current := map[string]bool{}, ""
	for _, n := range nodes { // each bucket precedes what it holds
		if n.Type == domain {
			current = n.Name
		} else if n.Class == class {
			withClass[current] = true
		}
	}
	if err != nil || len(withClass) >= size {
		return "", err
	}
	return fmt.Sprintf("the class %q is in only %d %ss, so pool %q no longer survives the loss of one", class, len(withClass), domain, pool), nil
}

// isNarrower compares two failure domains. It is false if one is unknown.
func isNarrower(domain, than string) bool {
	for narrow := crush.OSD; narrow < crush.Root; narrow++ {
		for wide := narrow + 1; wide < crush.Root; wide++ {
			if narrow.String() == domain && wide.String() == than {
				return true
			}
		}
	}
	return false
}

// treeNode is a bucket or an OSD in the answer to `osd tree`.
type treeNode struct {
	Name     string  `json:"name"`
	Type     string  `json:"type"`
	Weight   float64 `json:"weight"`
	Class    string  `json:"class"`
	Reweight float64 `json:"reweight"`
}

// newPlace takes the arguments of `osd crush move`, in which a misspelt name makes a new place.
func newPlace(ctx context.Context, env *connect.Env, args []string) (string, error) {
	nodes, err := askMonitors[[]treeNode](ctx, env, "osd", "tree")
	for _, place := range args[1:] {
		kind, name, _ := strings.Cut(place, "=")
		isKind := func(n treeNode) bool { return n.Type == kind }
		isPlace := func(n treeNode) bool { return isKind(n) && n.Name == name }
		if slices.ContainsFunc(nodes, isKind) && !slices.ContainsFunc(nodes, isPlace) {
			return fmt.Sprintf("there was no %s %q so far; if that is misspelt, replicas may now share a %[1]s: see `capstan osd tree`",
				kind, name), nil
		}
	}
	return "", err
}

// newClass takes the arguments of `osd crush class`.
func newClass(ctx context.Context, env *connect.Env, args []string) (string, error) {
	nodes, err := askMonitors[[]treeNode](ctx, env, "osd", "tree")
	class := args[1]
	if err != nil || class == "none" || slices.ContainsFunc(nodes, func(n treeNode) bool { return n.Class == class }) {
		return "", err
	}
	return fmt.Sprintf("no OSD had the class %q so far; the pools of other classes do not use this disk", class), nil
}

// lostShare takes the argument of `osd in`.
func lostShare(ctx context.Context, env *connect.Env, args []string) (string, error) {
	nodes, err := askMonitors[[]treeNode](ctx, env, "osd", "tree")
	for _, n := range nodes {
		if n.Name == "osd."+strings.TrimPrefix(args[0], "osd.") && n.Reweight > 0 && n.Reweight < 1 {
			return fmt.Sprintf("%s had the share %.3g, and now has a full one: `capstan osd reweight` sets it again", n.Name, n.Reweight), nil
		}
	}
	return "", err
}

// oddWeight takes the arguments of `osd crush weight`, whose unit is easily taken for GiB.
func oddWeight(ctx context.Context, env *connect.Env, args []string) (string, error) {
	const suspectFactor = 10
	weight, notNumber := strconv.ParseFloat(args[1], 64)
	if notNumber != nil {
		return "", nil
	}
	nodes, err := askMonitors[[]treeNode](ctx, env, "osd", "tree")
	name := "osd." + strings.TrimPrefix(args[0], "osd.")
	var largest, former float64
	for _, n := range nodes {
		if n.Type == "osd" {
			largest = max(largest, n.Weight)
		}
		if n.Name == name {
			former = n.Weight
		}
	}
	if largest == 0 || weight <= suspectFactor*largest {
		return "", err
	}
	return fmt.Sprintf("%s now has %.0f times the largest weight so far, and may fill up; a weight counts TiB, and its own was %.4g",
		name, weight/largest, former), nil
}

// unknownClient takes the argument of `blocklist add`. The fence must also work without a rank, so it says nothing then.
func unknownClient(ctx context.Context, env *connect.Env, args []string) (warning string, _ error) {
	const patience = 2 * time.Second
	if !strings.HasPrefix(args[0], "client.") {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	ranks, _, silent := adminc.SurveyRanks[[]mds.SessionInfo](ctx, env.Admin(ctx, ""), 0, "sessions", "all") // each client has one there
	isNamed := func(s mds.SessionInfo) bool { return s.Client == args[0] }
	if silent == nil && len(ranks) > 0 && !slices.ContainsFunc(ranks[0].Value, isNamed) {
		warning = fmt.Sprintf("no session belongs to %q, so this has stopped no mount: `capstan sessions` has the names", args[0])
	}
	return warning, nil
}
