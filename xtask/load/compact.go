// Compacts the history, once under a latency probe, or repeatedly between rounds of updates.
package main

import (
	"context"
	"errors"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A member increments this metric when it has finished a compaction.
const finishedCompactions = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count"

// compact returns when every member has finished. The request itself waits only for the member that serves it.
func (w *workload) compact(revision int64) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if _, err := w.client(0).Compact(ctx, revision, clientv3.WithCompactPhysical()); err != nil {
		return err
	}
	w.compactions++
	for _, m := range w.members[1:] {
		err := poll("the compaction on "+m.endpoint, 200*time.Millisecond, func() (bool, error) {
			finished, err := w.metricSum(m, finishedCompactions)
			return int(finished) >= w.compactions, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// compactWithProbe removes all superseded revisions, and counts each as one operation. In every interval, the probe sends
// a get to each member and one update.
func (w *workload) compactWithProbe(interval time.Duration) (sample, error) {
	revision, removed := w.revision(), w.superseded.Swap(0)
	ctx, stop := context.WithCancel(context.Background())
	probes := make([]probe, len(w.members)+1)
	gets, puts := probes[1:], &probes[0]
	var running sync.WaitGroup
	for member := range gets {
		running.Go(func() {
			gets[member].run(ctx, interval, func(n int) error {
				_, err := w.get(member, w.randomObject(seeded(probeStream, n)).key)
				return err
			})
		})
	}
	running.Go(func() {
		puts.run(ctx, interval, func(n int) error {
			random := seeded(probeStream, n)
			return w.write(n, w.randomObject(random), random)
		})
	})
	start := time.Now()
	err := w.compact(revision)
	s := sample{Operations: float64(removed), Seconds: time.Since(start).Seconds()}
	stop()
	running.Wait()
	s.SlowestPutMs, err = milliseconds(puts.slowest), errors.Join(err, puts.err)
	for _, get := range gets {
		s.SlowestGetMs, err = max(s.SlowestGetMs, milliseconds(get.slowest)), errors.Join(err, get.err)
	}
	return s, err
}

type probe struct {
	slowest time.Duration
	err     error
}

// run sends at least one request, and then one per interval until ctx is canceled.
func (p *probe) run(ctx context.Context, interval time.Duration, send func(n int) error) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for n := 0; p.err == nil; n++ {
		sent := time.Now()
		p.err = send(n)
		p.slowest = max(p.slowest, time.Since(sent))
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// churn follows each round of updates with a compaction to the previous round's revision, as the API server's compactor does.
// The latencies are those of the slowest round.
func (w *workload) churn(rounds, updates int) (total sample, err error) {
	start := time.Now()
	for range rounds {
		previous := w.revision()
		round, err := w.update(updates)
		if err != nil {
			return total, err
		}
		if err := w.awaitWatchers(); err != nil {
			return total, err
		}
		if err := w.compact(previous); err != nil {
			return total, err
		}
		total.Operations += round.Operations
		total.P50Ms, total.P99Ms = max(total.P50Ms, round.P50Ms), max(total.P99Ms, round.P99Ms)
	}
	total.Seconds = time.Since(start).Seconds()
	return total, nil
}
