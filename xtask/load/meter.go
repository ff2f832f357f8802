// Measures what a piece of work costs the members and their disks.
package main

import (
	"time"
)

// A server may flush its backend up to a second after a write. That flush is part of the write's cost.
const flushDelay = 1500 * time.Millisecond

// sample mirrors `Sample` in xtask/src/bench/sample.rs.
type sample struct {
	Operations float64 `json:"operations"`
	Seconds    float64 `json:"seconds"`
	P50Ms      float64 `json:"p50_ms"`
	P99Ms      float64 `json:"p99_ms"`
	counters
	Syncs         float64 `json:"syncs"`
	PeakRssBytes  float64 `json:"peak_rss_bytes"`
	DatabaseBytes int64   `json:"database_bytes"`
	SlowestGetMs  float64 `json:"slowest_get_ms"`
	SlowestPutMs  float64 `json:"slowest_put_ms"`
	LongestGapMs  float64 `json:"longest_gap_ms"`
	FailedPuts    float64 `json:"failed_puts"`
	Snapshots     float64 `json:"snapshots"`
	Member        int     `json:"member"`
	// By kind of request.
	LightP99Ms map[string]float64 `json:"light_p99_ms,omitempty"`
}

// measure runs work, and adds its cost to the sample that it returns.
func (c *cluster) measure(work func() (sample, error)) (s sample, err error) {
	// The metrics are read outside the measured window, because serving them costs CPU time.
	syncsBefore, err := c.syncs()
	if err != nil {
		return s, err
	}
	if err := c.resetPeakRss(); err != nil {
		return s, err
	}
	before, err := c.readCounters()
	if err != nil {
		return s, err
	}
	if s, err = work(); err != nil {
		return s, err
	}
	after, err := c.readCounters()
	if err != nil {
		return s, err
	}
	syncsAfter, err := c.syncs()
	if err != nil {
		return s, err
	}
	s.counters, s.Syncs = after.since(before), syncsAfter-syncsBefore
	if s.PeakRssBytes, err = c.peakRss(); err != nil {
		return s, err
	}
	s.DatabaseBytes, err = c.databaseBytes()
	return s, err
}

// measureWrites is like measure, but also counts the work that follows the last response: watch events and deferred flushes.
func (w *workload) measureWrites(work func() (sample, error)) (sample, error) {
	return w.measure(func() (sample, error) {
		s, err := work()
		if err != nil {
			return s, err
		}
		if err := w.awaitWatchers(); err != nil {
			return s, err
		}
		time.Sleep(flushDelay)
		return s, nil
	})
}

// syncs counts WAL syncs and backend commits. It is a lower bound, because a commit may sync more than once.
func (c *cluster) syncs() (total float64, err error) {
	for _, m := range c.members {
		n, err := c.metricSum(m, "etcd_disk_wal_fsync_duration_seconds_count", "etcd_disk_backend_commit_duration_seconds_count")
		if err != nil {
			return 0, err
		}
		total += n
	}
	return total, nil
}
