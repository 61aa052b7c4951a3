package top

import (
	"cmp"
	"math"

	"github.com/capstan-fs/capstan/internal/base/usage"
)

// Row is one group of entries. Where the group has several users, jobs or clients, it names the busiest.
// Where it has several directories, it names the deepest one that holds most of its load.
type Row struct {
	Rates
	ByOp    map[string]float64 `json:"by_op"` // the parts of Ops
	User    string             `json:"user"`
	UID     uint32             `json:"uid"`
	Users   int                `json:"users"`
	Client  string             `json:"client"`
	Host    string             `json:"host"`
	PID     uint32             `json:"pid"` // a recent caller on that host; 0: none is known
	Clients int                `json:"clients"`
	Job     string             `json:"job,omitempty"` // "": its callers are in none
	Jobs    int                `json:"jobs,omitempty"`
	Path    string             `json:"path"`  // "": unknown
	Below   bool               `json:"below"` // its subdirectories are included
	Ino     string             `json:"ino,omitempty"`
}

// otherUsers is the uid of the users beyond a rank's limit. No process has it.
const otherUsers = math.MaxUint32

func userOf(e *Entry) uint32 {
	if e.Client == "" {
		return otherUsers
	}
	return e.UID
}

type group struct {
	key     Source
	entries []*Entry
	Rates
}

func (g *group) add(e *Entry) {
	g.entries = append(g.entries, e)
	g.Rates.add(e.Rates)
}

func (g *group) row(by Grouping, userName func(uint32) string) Row {
	r := Row{Rates: g.Rates, ByOp: map[string]float64{}, Path: g.key.Path}
	if by&ByDir == 0 {
		r.Path = g.mainDir()
	}
	users, clients := map[uint32]float64{}, map[string]float64{}
	jobs := map[string]float64{}
	for _, e := range g.entries {
		if e.Job != "" {
			jobs[e.Job] += e.load()
		}
		users[userOf(e)] += e.load()
		clients[e.Client] += e.load()
		for op, rate := range e.ByOp {
			r.ByOp[op] += rate
		}
		if e.Path == r.Path && e.Ino != 0 {
			r.Ino = e.Ino.String()
		}
		r.Below = r.Below || r.Path != "" && usage.Within(e.Path, r.Path) && (e.Below || e.Path != r.Path)
	}
	r.UID, r.Users, r.Client, r.Clients = largest(users), len(users), largest(clients), len(clients)
	r.Job, r.Jobs = largest(jobs), len(jobs)
	r.User = "(others)"
	if r.UID != otherUsers {
		r.User = userName(r.UID)
	}
	for _, e := range g.entries {
		if e.Client == r.Client {
			r.Host = e.Host
		}
		if e.Client == r.Client && e.UID == r.UID {
			r.PID = cmp.Or(r.PID, e.PID)
		}
	}
	return r
}

// mainShare is the part of a group's load that the directory named for it must hold.
const mainShare = 0.75

func (g *group) mainDir() (main string) {
	loads := map[string]float64{}
	for _, e := range g.entries {
		for path := e.Path; path != ""; path = usage.Parent(path) {
			loads[path] += e.load()
			if path == "/" {
				break
			}
		}
	}
	for path, load := range loads { // those that qualify are ancestors of each other
		if load > mainShare*loads["/"] && len(path) > len(main) {
			main = path
		}
	}
	return main
}

// largest returns the key of the largest value, and the least of several such keys.
func largest[K cmp.Ordered](values map[K]float64) (best K) {
	most := math.Inf(-1)
	for k, v := range values {
		if v > most || v == most && k < best {
			best, most = k, v
		}
	}
	return best
}
