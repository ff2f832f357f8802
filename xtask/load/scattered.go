// Reads ranges of small keys whose order on disk is unrelated to their key order.
package main

import (
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	smallValueBytes = 256
	rangeKeys       = 1_000
	rangeClients    = 8
	// Batching only shortens the setup. The rows are stored in the same order as after single puts.
	putsPerTxn = 100
)

func smallKey(n int) string {
	return fmt.Sprintf("/scattered/%08d", n)
}

// scatter writes count keys in random order, and then overwrites a random half of them.
func (w *workload) scatter(count int) error {
	w.smallKeys = count
	random := seeded(scatterStream, 0)
	for _, order := range [][]int{random.Perm(count), random.Perm(count)[:count/2]} {
		for batch := range slices.Chunk(order, putsPerTxn) {
			var puts []clientv3.Op
			for _, n := range batch {
				puts = append(puts, clientv3.OpPut(smallKey(n), string(incompressible(random, smallValueBytes))))
			}
			if _, err := w.do(0, clientv3.OpTxn(nil, puts, nil)); err != nil {
				return err
			}
		}
	}
	return nil
}

// readRanges reads count ranges at random starting points.
func (w *workload) readRanges(count int) (sample, error) {
	return saturate(count, rangeClients, func(n int) error {
		first := seeded(rangeStream, n).IntN(w.smallKeys - rangeKeys + 1)
		response, err := w.get(n, smallKey(first), clientv3.WithRange(smallKey(first+rangeKeys)))
		if err == nil && len(response.Kvs) != rangeKeys {
			return fmt.Errorf("a range of %d keys returned %d", rangeKeys, len(response.Kvs))
		}
		return err
	})
}
