package mounts

import (
	"fmt"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// Memory prints the MiB of each idle mount with its guard: when new, and after each has written and
// read 64 MiB and 200 small files.
func Memory() {
	count := rig.Count("mounts", 1, "mounts")
	w := rig.Setup()
	c := w.Up("--osds", "1", "--secure")
	c.Capstan = w.Path("capstan-mount") // the mounts share no pages with the daemons
	rig.Run("cp", w.Capstan, c.Capstan)
	var dirs []string
	for range *count {
		dirs = append(dirs, c.Mount("-o", "restart"))
	}
	printMemory(c, "new", dirs)
	for _, dir := range dirs {
		rig.Run("sh", "-ec", `cd "$(mktemp -d -p "$1")"
			dd if=/dev/zero of=large bs=1M count=64 conv=fsync status=none
			for i in $(seq 200); do echo "$i" >"$i"; done
			cat ./* >/dev/null
			rm large`, "sh", dir)
	}
	printMemory(c, "used", dirs)
}

func printMemory(c rig.Cluster, when string, dirs []string) {
	time.Sleep(20 * time.Second)
	var rollups string
	for _, dir := range dirs {
		pid := fmt.Sprintf("%.0f", rig.Numbers(`"pid": *(\d+)`, c.Run("daemon", dir, "status", "--json"))[0])
		for _, p := range append(strings.Fields(rig.Run("pgrep", "-P", pid)), pid) {
			rollups += rig.Read("/proc/" + p + "/smaps_rollup")
		}
	}
	mib := func(field string) float64 {
		return rig.Sum(rig.Numbers(`(?m)^`+field+`: *(\d+)`, rollups)) / 1024 / float64(len(dirs))
	}
	fmt.Printf("%-5s PSS %.1f (own %.1f, program %.1f), sum of RSS %.1f\n", when, mib("Pss"),
		mib("Pss_Anon")+mib("Pss_Shmem"), mib("Pss_File"), mib("Rss"))
}
