// Lists all objects, as the API server does. Each listed object is one operation, and latencies are per request.
package main

import (
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const pageSize = 500

// list reads all objects count times, in pages that are pinned to the first page's revision.
func (w *workload) list(count int) (sample, error) {
	var latencies []time.Duration
	start := time.Now()
	for range count {
		from, revision, listed := prefix, int64(0), 0
		for more := true; more; {
			sent := time.Now()
			page, err := w.get(len(latencies), from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)),
				clientv3.WithLimit(pageSize), clientv3.WithRev(revision))
			if err != nil {
				return sample{}, err
			}
			latencies = append(latencies, time.Since(sent))
			if remaining := w.created - listed; page.Count != int64(remaining) || len(page.Kvs) != min(remaining, pageSize) {
				return sample{}, fmt.Errorf("a page has %d of %d objects, but %d remain", len(page.Kvs), page.Count, remaining)
			}
			for _, pair := range page.Kvs {
				if len(pair.Value) < valueBytesMin {
					return sample{}, fmt.Errorf("%s was listed without its value", pair.Key)
				}
				from = string(pair.Key) + "\x00"
			}
			if revision == 0 {
				revision = page.Header.Revision
			}
			listed, more = listed+len(page.Kvs), page.More
		}
		if listed != w.created {
			return sample{}, fmt.Errorf("listed %d of %d objects", listed, w.created)
		}
	}
	s := summarize(latencies, time.Since(start))
	s.Operations = float64(count * w.created)
	return s, nil
}

// listKeys reads all keys count times, each time in one request.
func (w *workload) listKeys(count int) (sample, error) {
	s, err := saturate(count, 1, func(n int) error {
		response, err := w.get(n, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
		if err == nil && len(response.Kvs) != w.created {
			return fmt.Errorf("listed %d of %d keys", len(response.Kvs), w.created)
		}
		return err
	})
	s.Operations = float64(count * w.created)
	return s, err
}
