package lock

import (
	"runtime"
	"sync"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

func TestMain(m *testing.M) {
	checking = true
	m.Run()
}

func TestInodesLockedInAnyOrderExcludeEachOther(t *testing.T) {
	var mount Mount
	var inodes [4]Inode
	var counts [4]int
	for i := range inodes {
		inodes[i].Init()
	}
	var wg sync.WaitGroup
	rng := seeds.Rand(t)
	for worker := range 8 {
		wg.Go(func() {
			var h Stack
			for range 200 {
				h.Acquire(&mount, worker == 0)
				picked := rng.Perm(4)[:3]
				for _, i := range picked {
					h.Lock(&inodes[i])
					runtime.Gosched()
				}
				for _, i := range picked {
					n := counts[i]
					runtime.Gosched()
					counts[i] = n + 1
				}
				h.Suspend()
			}
		})
	}
	wg.Wait()
	if counts[0]+counts[1]+counts[2]+counts[3] != 8*200*3 {
		t.Errorf("counts %v", counts)
	}
}

func TestWrongOrderPanics(t *testing.T) {
	for name, underLeaf := range map[string]func(*Stack){
		"a leaf":      func(*Stack) { new(Leaf).Lock() },
		"a component": func(*Stack) { new(Component).Lock() },
		"an inode":    func(h *Stack) { h.Lock(&Inode{}) },
		"a wait":      (*Stack).Suspend,
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("it was allowed under a leaf")
				}
			}()
			var h Stack
			h.Acquire(&Mount{}, false)
			new(Leaf).Lock()
			underLeaf(&h)
		})
	}
}
