package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/shell/netaddr"
	osdserver "github.com/capstan-fs/capstan/osd/server"
)

// networkWarnings says where OSDs replicate over the public network, though they should not.
func networkWarnings(osds map[string]osdserver.NetworkState) (out []Warning) {
	byProblem := map[string][]string{}
	links := map[[2]string]string{} // the error between two hosts
	for _, name := range slices.Sorted(maps.Keys(osds)) {
		s := osds[name]
		if s.Problem != "" {
			byProblem[s.Problem] = append(byProblem[s.Problem], name)
		}
		for _, f := range s.Failed {
			a, b := netaddr.Host(s.Addr), netaddr.Host(f.Addr)
			links[[2]string{min(a, b), max(a, b)}] = f.Error
		}
	}
	for _, problem := range slices.Sorted(maps.Keys(byProblem)) {
		names := byProblem[problem]
		out = append(out, warn("REPLICATION_NETWORK", names[0], "give the host an address in replication_network; its OSDs use it at once",
			"%s cannot use the replication network: %s", firstFew(names), problem))
	}
	// One broken cable fails the links of one host to all others, so name the host with the most.
	for len(links) > 0 {
		peers := map[string][]string{}
		for link := range links {
			peers[link[0]] = append(peers[link[0]], link[1])
			if link[0] != link[1] {
				peers[link[1]] = append(peers[link[1]], link[0])
			}
		}
		host := slices.MaxFunc(slices.Sorted(maps.Keys(peers)), func(a, b string) int { return cmp.Compare(len(peers[a]), len(peers[b])) })
		others := slices.Sorted(slices.Values(peers[host]))
		out = append(out, warn("REPLICATION_NETWORK", host, "", "the replication network fails between %s and %s, so their OSDs use the public one: %s",
			host, firstFew(others), links[[2]string{min(host, others[0]), max(host, others[0])}]))
		maps.DeleteFunc(links, func(link [2]string, _ string) bool { return link[0] == host || link[1] == host })
	}
	return out
}

func firstFew(names []string) string {
	const most = 4
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}
