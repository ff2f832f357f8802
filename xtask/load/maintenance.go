// The client's part of replacing and restarting members under load. The caller stops and starts the processes.
package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// A put that takes longer counts as failed.
	putTimeout = 5 * time.Second
	// A member has caught up when it serves a linearizable read within this time.
	caughtUpLag = 500 * time.Millisecond
)

// writer sends puts at a fixed rate in the background. They are not transactions, because some outcomes stay unknown.
type writer struct {
	client    *clientv3.Client
	startedAt time.Time
	stop      context.CancelFunc
	running   sync.WaitGroup
	// Guards the fields below.
	sync.Mutex
	acknowledgedAt time.Time
	result         sample
}

// startWrites uses one client for all members, as an API server does. It leaves out a member that is being replaced.
func (w *workload) startWrites(rate int) error {
	var endpoints []string
	for _, m := range w.members {
		if !m.isJoining {
			endpoints = append(endpoints, m.endpoint)
		}
	}
	client, err := w.dialEagerly(endpoints...)
	if err != nil {
		return err
	}
	// The first gap must not include connecting.
	if _, err := client.Get(client.Ctx(), prefix); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	start, slots := time.Now(), make(chan struct{}, inFlightMax)
	writer := &writer{client: client, startedAt: start, stop: stop, acknowledgedAt: start}
	writer.running.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			time.Sleep(time.Until(start.Add(time.Duration(n) * time.Second / time.Duration(rate))))
			slots <- struct{}{}
			writer.running.Go(func() {
				random := seeded(updateStream, n)
				writer.put(w.randomObject(random).key, objectValue(random))
				<-slots
			})
		}
	})
	w.writer = writer
	return nil
}

func (w *writer) put(key string, value []byte) {
	ctx, cancel := context.WithTimeout(context.Background(), putTimeout)
	defer cancel()
	start := time.Now()
	_, err := w.client.Put(ctx, key, string(value))
	w.Lock()
	defer w.Unlock()
	w.result.SlowestPutMs = max(w.result.SlowestPutMs, milliseconds(time.Since(start)))
	if err != nil {
		w.result.FailedPuts++
		return
	}
	w.result.Operations++
	w.endGap()
}

func (w *writer) endGap() {
	w.result.LongestGapMs = max(w.result.LongestGapMs, milliseconds(time.Since(w.acknowledgedAt)))
	w.acknowledgedAt = time.Now()
}

func (w *writer) finish() (sample, error) {
	// An outage that has not ended is a gap too.
	w.Lock()
	w.endGap()
	result := w.result
	w.Unlock()
	result.Seconds = time.Since(w.startedAt).Seconds()
	w.stop()
	w.running.Wait()
	// Puts that were lost fail only now.
	result.FailedPuts, result.SlowestPutMs = w.result.FailedPuts, w.result.SlowestPutMs
	return result, w.client.Close()
}

// reAdd removes a stopped member, and adds a voter with the same URLs. A learner of etcd 3.7.4 that starts from a snapshot
// does not catch up.
func (c *cluster) reAdd(member int) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	client := c.client(member + 1)
	list, err := client.MemberList(ctx)
	if err != nil {
		return err
	}
	for _, old := range list.Members {
		if !slices.Contains(old.ClientURLs, c.members[member].endpoint) {
			continue
		}
		if err := changeMembers(func() (any, error) { return client.MemberRemove(ctx, old.ID) }); err != nil {
			return err
		}
		c.members[member].isJoining = true
		return changeMembers(func() (any, error) { return client.MemberAdd(ctx, old.PeerURLs) })
	}
	return fmt.Errorf("%s is not a member", c.members[member].endpoint)
}

// changeMembers retries a change, which the cluster refuses until its members have been connected for five seconds.
func changeMembers(change func() (any, error)) error {
	return poll("the cluster to accept a change of members", 100*time.Millisecond, func() (bool, error) {
		_, err := change()
		if errors.Is(err, rpctypes.ErrUnhealthy) {
			return false, nil
		}
		return true, err
	})
}

// awaitCatchUp waits for a new member, and counts the snapshots that the others have sent, including failed ones.
func (c *cluster) awaitCatchUp(member int) (s sample, err error) {
	client, err := c.dialEagerly(c.members[member].endpoint)
	if err != nil {
		return s, err
	}
	defer client.Close()
	err = poll("the new member to catch up", retryInterval, func() (bool, error) {
		ctx, cancel := context.WithTimeout(context.Background(), caughtUpLag)
		defer cancel()
		_, err := client.Get(ctx, prefix)
		return err == nil, nil
	})
	if err != nil {
		return s, err
	}
	c.members[member].isJoining = false
	for _, m := range c.members {
		sent, _, err := c.readMetrics(m, "etcd_network_snapshot_send_success", "etcd_network_snapshot_send_failures")
		if err != nil {
			return s, err
		}
		s.Snapshots += sent
	}
	return s, nil
}
