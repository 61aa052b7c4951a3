package store

import (
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// inParallel runs op for 0 to n-1, each of which may wait for a rank. It returns the first error.
func inParallel(n int, op func(i int) error) error {
	const maxWorkers, perWorker = 64, 4
	var next atomic.Int64
	var workers errgroup.Group
	for range min(maxWorkers, 1+n/perWorker) {
		workers.Go(func() error {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				if err := op(i); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return workers.Wait()
}
