package mounts

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// Purge compares `capstan purge --apply` with `find -atime -delete`, in alternating rounds. Each
// deletes a fresh tree that no client caches.
func Purge() {
	rounds := rig.Count("rounds", 3, "rounds; the median counts")
	dirs := rig.Count("dirs", 20, "directories")
	files := rig.Count("files", 1000, "files in each directory")
	size := flag.Uint("bytes", 0, "bytes in each file")
	up := flag.String("up", "", "`flags` of capstan dev up")
	w := rig.Setup()
	c := w.Up(strings.Fields(*up)...)
	mnt := c.Mount()
	tree := mnt + "/tree"
	measure := func(name string, command ...string) float64 {
		for dir := range *dirs {
			rig.Run("sh", "-ec", `mkdir -p "$1"; cd "$1"
				[ "$3" = 0 ] || head -c $(($2 * $3)) /dev/zero | split -a 7 -d -b "$3"
				seq -f x%07.0f 0 $(($2 - 1)) | xargs touch -a -d '40 days ago'`,
				"sh", fmt.Sprint(tree, "/", dir+1), fmt.Sprint(*files), fmt.Sprint(*size))
		}
		rig.Run(c.Capstan, "umount", mnt)
		c.Run("mount", mnt)
		time.Sleep(2 * time.Second)
		began := time.Now()
		rig.Run(command...)
		rate := float64(*dirs**files) / time.Since(began).Seconds()
		if rig.Run("find", tree, "-type", "f", "-print", "-quit") != "" {
			rig.Failf("%s has left files", name)
		}
		fmt.Printf("%s: %.0f files/s\n", name, rate)
		rig.Must(os.RemoveAll(tree))
		return rate
	}
	var find, purge []float64
	for range *rounds {
		find = append(find, measure("find", "find", tree, "-type", "f", "-atime", "+30", "-delete"))
		// ctime cannot be set back.
		purge = append(purge, measure("purge", c.Capstan, "purge", tree, "--unused", "1s", "--apply", "--quiet", "--conf", c.Conf))
	}
	f, p := rig.LowMedian(find), rig.LowMedian(purge)
	fmt.Printf("median: find %.0f, purge %.0f files/s, ratio %.1f\n", f, p, p/f)
}
