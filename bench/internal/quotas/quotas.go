// Package quotas measures what usage by user and group costs.
package quotas

import (
	"fmt"
	"os"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

const batch = 200 // creates

// Run alternates batches of creates between a tree without accounting and one with it, in which the
// creator has limits. Each tree has a directory for every user.
func Run() {
	users, rounds := rig.Count("users", 10_000, "users, each with a group"), rig.Count("rounds", 41, "batches in each tree")
	w := rig.Setup()
	mnt := w.Up().Mount()
	trees := []string{mnt + "/plain", mnt + "/counted"}
	for _, tree := range trees {
		rig.Must(os.Mkdir(tree, 0o755))
	}
	rig.Run(w.Capstan, "quota", "set", trees[1], "--user", "0", "--bytes", "1T", "--files", "100M")
	for _, tree := range trees {
		for id := range *users {
			home := fmt.Sprint(tree, "/", id)
			rig.Must(os.Mkdir(home, 0o755))
			rig.Must(os.Chown(home, 1000+id, 1000+id))
		}
	}
	rig.Run(w.Capstan, "sync", mnt)
	for _, place := range []struct{ name, dir string }{{"a user's directory", "/0"}, {"the directory of all users", ""}} {
		var ratios []float64
		for round := range *rounds {
			var took [2]float64
			for _, i := range []int{round % 2, 1 - round%2} {
				took[i] = create(trees[i]+place.dir, round).Seconds()
			}
			ratios = append(ratios, took[1]/took[0])
		}
		fmt.Printf("creates in %s take %.2f times as long (median of pairs)\n", place.name, rig.Median(ratios))
	}
	began := time.Now()
	rig.Run(w.Capstan, "quota", "report", trees[1], "--json")
	fmt.Printf("the report takes %.2f s\n", time.Since(began).Seconds())
}

// create times one batch until it is durable.
func create(dir string, round int) time.Duration {
	d, began := rig.Get(os.Open(dir)), time.Now()
	for i := range batch {
		rig.Must(os.WriteFile(fmt.Sprint(dir, "/f", round*batch+i), nil, 0o644))
	}
	rig.Must(d.Sync())
	rig.Must(d.Close())
	return time.Since(began)
}
