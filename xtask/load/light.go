// A light client of the leader and a follower. It sends on a schedule, so every stall counts as latency. It runs in another
// process than the bursts, so that the two share only the servers and the CPUs.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// The average time between two requests of one kind to one member.
	lightInterval = 20 * time.Millisecond
	// The size of a typical Kubernetes object.
	lightValueBytes = 6_000
	lightListPrefix = "/light/list/"
	lightListKeys   = 300
)

type lightClient struct {
	stop    context.CancelFunc
	running sync.WaitGroup
	// Guards the fields below.
	sync.Mutex
	// By the names in `LightRequest` in xtask/src/bench/sample.rs.
	latencies map[string][]time.Duration
	// When each put was due, and when its event arrived, by revision.
	putsDue, eventsArrived map[int64]time.Time
	failure                error
}

// A lightRequest is told when it was due.
type lightRequest = func(due time.Time) error

func (c *cluster) startLightClient() (*lightClient, error) {
	collectGarbageNormally()
	leader, leaderErr := c.find(true)
	follower, followerErr := c.follower()
	if err := errors.Join(leaderErr, followerErr, c.fill(leader, lightListPrefix, lightListKeys, 16)); err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	l := &lightClient{
		stop: stop, latencies: map[string][]time.Duration{}, putsDue: map[int64]time.Time{}, eventsArrived: map[int64]time.Time{},
	}
	for _, member := range []int{leader, follower} {
		requests, err := l.prepare(c, member)
		if err != nil {
			return nil, err
		}
		for n, kind := range []string{"get", "list", "put", "renewal"} {
			l.running.Go(func() { l.repeat(ctx, kind, member*len(requests)+n, requests[kind]) })
		}
	}
	return l, nil
}

// prepare returns the requests to one member, by kind.
func (l *lightClient) prepare(c *cluster, member int) (map[string]lightRequest, error) {
	client, key, value := c.client(member), fmt.Sprintf("/light/key/%d", member), strings.Repeat("v", lightValueBytes)
	leases, grantErr := c.grant(member, 1)
	_, putErr := c.do(member, clientv3.OpPut(key, value))
	events, watchErr := watchPrefix(client, key)
	if err := errors.Join(grantErr, putErr, watchErr); err != nil {
		return nil, err
	}
	go l.noteEvents(events)
	renew := func(time.Time) error { return c.renewAll(member, leases) }
	return map[string]lightRequest{
		"get":     func(time.Time) error { return c.readPrefix(member, key, 1) },
		"list":    func(time.Time) error { return c.readPrefix(member, lightListPrefix, lightListKeys) },
		"renewal": renew,
		"put": func(due time.Time) error {
			response, err := c.do(member, clientv3.OpPut(key, value))
			if err == nil {
				l.Lock()
				defer l.Unlock()
				l.putsDue[response.Put().Header.Revision] = due
			}
			return err
		},
		// The first renewal may have to open a connection between members.
	}, renew(time.Now())
}

func (l *lightClient) repeat(ctx context.Context, kind string, seed int, send lightRequest) {
	start, random, slots := time.Now(), seeded(lightStream, seed), make(chan struct{}, inFlightMax)
	for n := 0; ctx.Err() == nil; n++ {
		// A fixed period could hide a stall with the same period, or keep two kinds from ever meeting.
		due := start.Add(time.Duration((float64(n) + random.Float64()) * float64(lightInterval)))
		time.Sleep(time.Until(due))
		slots <- struct{}{}
		l.running.Go(func() {
			err := send(due)
			took := time.Since(due)
			<-slots
			l.Lock()
			defer l.Unlock()
			l.latencies[kind], l.failure = append(l.latencies[kind], took), cmp.Or(l.failure, err)
		})
	}
}

func (l *lightClient) noteEvents(responses clientv3.WatchChan) {
	for response := range responses {
		now := time.Now()
		l.Lock()
		for _, event := range response.Events {
			l.eventsArrived[event.Kv.ModRevision] = now
		}
		l.failure = cmp.Or(l.failure, response.Err())
		l.Unlock()
	}
}

// finish fails if a request has failed, or an event is missing.
func (l *lightClient) finish() (s sample, err error) {
	l.stop()
	l.running.Wait()
	err = poll("the events of the light client's puts", retryInterval, func() (bool, error) {
		l.Lock()
		defer l.Unlock()
		var delays []time.Duration
		for revision, due := range l.putsDue {
			if arrived, hasArrived := l.eventsArrived[revision]; hasArrived {
				delays = append(delays, arrived.Sub(due))
			}
		}
		l.latencies["event"] = delays
		return len(delays) == len(l.putsDue), l.failure
	})
	if err != nil {
		return s, err
	}
	s.LightP99Ms = map[string]float64{}
	for kind, latencies := range l.latencies {
		s.LightP99Ms[kind] = summarize(latencies, 0).P99Ms
	}
	return s, nil
}
