// Sends numbered requests, as fast as possible or on a schedule, and records their latencies.
package main

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// The limit on requests in flight at a fixed rate. A request that waits for a free slot counts the wait as latency.
const inFlightMax = 1024

// saturate sends count requests from concurrent clients. Each client sends its next request when it has a response.
func saturate(count, clients int, send func(n int) error) (sample, error) {
	return drive(count, clients, func(int) time.Time { return time.Now() }, send)
}

// each is saturate without the latencies.
func each(count, clients int, send func(n int) error) error {
	_, err := saturate(count, clients, send)
	return err
}

// atRate sends requests on a fixed schedule. Latency counts from the scheduled time, so it includes queueing.
func atRate(rate int, duration time.Duration, send func(n int) error) (sample, error) {
	start := time.Now()
	due := func(n int) time.Time { return start.Add(time.Duration(n) * time.Second / time.Duration(rate)) }
	return drive(int(math.Ceil(float64(rate)*duration.Seconds())), inFlightMax, due, send)
}

// drive stops at the first error.
func drive(count, clients int, due func(n int) time.Time, send func(n int) error) (sample, error) {
	ctx, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	latencies := make([]time.Duration, count)
	var next atomic.Int64
	var running sync.WaitGroup
	start := time.Now()
	for range clients {
		running.Go(func() {
			for ctx.Err() == nil {
				n := int(next.Add(1)) - 1
				if n >= count {
					return
				}
				scheduled := due(n)
				time.Sleep(time.Until(scheduled))
				if err := send(n); err != nil {
					fail(err)
				}
				latencies[n] = time.Since(scheduled)
			}
		})
	}
	running.Wait()
	return summarize(latencies, time.Since(start)), context.Cause(ctx)
}

// summarize counts each latency as one operation.
func summarize(latencies []time.Duration, elapsed time.Duration) sample {
	slices.Sort(latencies)
	percentile := func(share float64) float64 {
		return milliseconds(latencies[int(math.Ceil(share*float64(len(latencies))))-1])
	}
	return sample{Operations: float64(len(latencies)), Seconds: elapsed.Seconds(), P50Ms: percentile(0.5), P99Ms: percentile(0.99)}
}

func milliseconds(duration time.Duration) float64 {
	return duration.Seconds() * 1e3
}
