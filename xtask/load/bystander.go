// A light client of the leader and of a follower. It sends on a schedule, so every stall counts as latency.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// The average time between two requests of one kind to one member.
	bystanderInterval = 40 * time.Millisecond
	// A request or an event that takes longer has failed. This also bounds the requests in flight.
	bystanderTimeout = 10 * time.Second
	// The size of a typical Kubernetes object.
	bystanderValueBytes = 6_000
	pagePrefix          = "/page/"
	// More keys than Quorate reads on the thread of the connection.
	pageKeys       = 300
	pageValueBytes = 16
	// Touching fresh memory is slow, and the bystander must stay light.
	bystanderHeapBytes = 48 << 20
	// In seconds. No benchmark lasts that long.
	longTTL = 3600
)

// observation mirrors `Observation` in xtask/src/bench/bystander/sample.rs.
type observation struct {
	Latencies    []latency `json:"latencies"`
	PeakRssBytes float64   `json:"peak_rss_bytes"`
	Failures     []string  `json:"failures,omitempty"`
}

type latency struct {
	Operation string  `json:"operation"`
	Member    string  `json:"member"`
	Requests  float64 `json:"requests"`
	P99Ms     float64 `json:"p99_ms"`
}

// sender sends a request that was scheduled for a time.
type sender func(ctx context.Context, due time.Time) error

// series is one kind of request to one member.
type series struct {
	operation, member string
	// Nil for watch events, which follow the puts.
	send sender
	// Guards the fields below.
	sync.Mutex
	latencies  []time.Duration
	failed     int
	firstError error
}

type bystander struct {
	*cluster
	series    []*series
	term      uint64
	startedAt time.Time
	stop      context.CancelFunc
	running   sync.WaitGroup
}

func (c *cluster) prepareBystander() (*bystander, error) {
	debug.SetMemoryLimit(bystanderHeapBytes)
	leader, follower, err := c.leaderAndFollower()
	if err != nil {
		return nil, err
	}
	status, err := leader.status()
	if err != nil {
		return nil, err
	}
	b := &bystander{cluster: c, term: status.RaftTerm}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := fill(ctx, leader.client, pagePrefix, pageKeys, pageValueBytes); err != nil {
		return nil, err
	}
	if err := b.addMember(ctx, "leader", leader.client); err != nil {
		return nil, err
	}
	if err := b.addMember(ctx, "follower", follower.client); err != nil {
		return nil, err
	}
	return b, nil
}

func (b *bystander) addMember(ctx context.Context, name string, client *clientv3.Client) error {
	key, value := "/bystander/"+name, strings.Repeat("v", bystanderValueBytes)
	put, err := client.Put(ctx, key, value)
	if err != nil {
		return err
	}
	lease, err := client.Grant(ctx, longTTL)
	if err != nil {
		return err
	}
	events := followEvents(client.Watch(client.Ctx(), key, clientv3.WithRev(put.Header.Revision+1)))
	get := func(ctx context.Context, _ time.Time) error { return read(ctx, client, 1, key) }
	list := func(ctx context.Context, _ time.Time) error {
		return read(ctx, client, pageKeys, pagePrefix, clientv3.WithPrefix())
	}
	renew := func(ctx context.Context, _ time.Time) error {
		_, err := client.KeepAliveOnce(ctx, lease.ID)
		return err
	}
	watch := &series{operation: "watch", member: name}
	write := func(ctx context.Context, due time.Time) error {
		put, err := client.Put(ctx, key, value)
		awaitEvent := func(ctx context.Context, _ time.Time) error {
			if err != nil {
				return err
			}
			return events.await(ctx, put.Header.Revision)
		}
		b.running.Go(func() { watch.measure(due, awaitEvent) })
		return err
	}
	b.series = append(b.series,
		&series{operation: "get", member: name, send: get},
		&series{operation: "list", member: name, send: list},
		&series{operation: "put", member: name, send: write},
		watch,
		&series{operation: "renew", member: name, send: renew},
	)
	// The first of these may have to open a stream or a connection between members.
	return errors.Join(get(ctx, time.Now()), renew(ctx, time.Now()))
}

func (b *bystander) start() error {
	ctx, stop := context.WithCancel(context.Background())
	b.startedAt, b.stop = time.Now(), stop
	for number, s := range b.series {
		if s.send == nil {
			continue
		}
		b.running.Go(func() {
			random := seeded(bystanderStream, number)
			for n := 0; ctx.Err() == nil; n++ {
				// A fixed period could hide a stall with the same period, or keep two series from ever meeting.
				due := b.startedAt.Add(time.Duration((float64(n) + random.Float64()) * float64(bystanderInterval)))
				time.Sleep(time.Until(due))
				b.running.Go(func() { s.measure(due, s.send) })
			}
		})
	}
	return b.resetPeakRss()
}

// measure counts a failed request too, with the time until it failed.
func (s *series) measure(due time.Time, send sender) {
	ctx, cancel := context.WithDeadline(context.Background(), due.Add(bystanderTimeout))
	defer cancel()
	err := send(ctx, due)
	took := time.Since(due)
	s.Lock()
	defer s.Unlock()
	s.latencies = append(s.latencies, took)
	if err != nil {
		s.failed++
		s.firstError = cmp.Or(s.firstError, err)
	}
}

// finish stops sending once the bystander has run for atLeast, and waits for the requests in flight.
func (b *bystander) finish(atLeast time.Duration) (o observation, err error) {
	time.Sleep(time.Until(b.startedAt.Add(atLeast)))
	b.stop()
	b.running.Wait()
	for _, s := range b.series {
		summary := summarize(s.latencies, 0)
		o.Latencies = append(o.Latencies, latency{s.operation, s.member, summary.Operations, summary.P99Ms})
		if s.failed > 0 {
			failure := fmt.Sprintf("%s on the %s: %d of %d failed: %v", s.operation, s.member, s.failed, len(s.latencies), s.firstError)
			o.Failures = append(o.Failures, failure)
		}
	}
	status, err := b.members[0].status()
	if err != nil {
		return o, err
	}
	if status.RaftTerm != b.term {
		o.Failures = append(o.Failures, "there was an election")
	}
	o.PeakRssBytes, err = b.peakRss()
	return o, err
}

// eventLog records the revisions that a watch has delivered.
type eventLog struct {
	sync.Mutex
	revisions []int64
	// Why the watch is broken.
	err error
	// Closed and replaced at every change.
	changed chan struct{}
}

func followEvents(responses clientv3.WatchChan) *eventLog {
	log := &eventLog{changed: make(chan struct{})}
	go func() {
		for response := range responses {
			log.add(response.Events, response.Err())
		}
		log.add(nil, errors.New("the watch has ended"))
	}()
	return log
}

func (l *eventLog) add(events []*clientv3.Event, err error) {
	l.Lock()
	defer l.Unlock()
	for _, event := range events {
		if n := len(l.revisions); n > 0 && event.Kv.ModRevision <= l.revisions[n-1] {
			err = fmt.Errorf("the event of revision %d came after that of %d", event.Kv.ModRevision, l.revisions[n-1])
		}
		l.revisions = append(l.revisions, event.Kv.ModRevision)
	}
	l.err = cmp.Or(l.err, err)
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *eventLog) await(ctx context.Context, revision int64) error {
	for {
		l.Lock()
		_, hasArrived := slices.BinarySearch(l.revisions, revision)
		err, changed := l.err, l.changed
		l.Unlock()
		if hasArrived || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("the event of revision %d is missing", revision)
		}
	}
}
