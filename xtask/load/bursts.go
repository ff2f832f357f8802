// Bursts of heavy requests. They go to the leader, unless a comment says otherwise.
package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"runtime/debug"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

const (
	burstInterval = time.Second
	burstPrefix   = "/burst/"
	// The default limits of a transaction are 128 operations and 1.5 MiB.
	txnOpsMax   = 128
	txnBytesMax = 1 << 20
	fillClients = 16
	objectBytes = 8_000
	listClients = 16
	// How often a burst renews each lease.
	renewalRepeats = 10
	// 100 Mbit/s.
	slowLinkBytesPerSecond = 12.5e6
	// A slow link that was idle may catch up by this much, which also makes up for sleeping too long.
	slowLinkCredit = 5 * time.Millisecond
)

// bursts is a series of equal bursts. What `size` counts depends on their kind.
type bursts struct {
	*cluster
	leader, count, size int
	send                sendBurst
}

type sendBurst = func(number int) error

// burstKinds mirrors `Burst` in xtask/src/bench/action.rs. Each function writes the data that its bursts need.
var burstKinds = map[string]func(*bursts) (sendBurst, error){
	"large-writes": (*bursts).largeWrites,
	"deletions":    (*bursts).deletions,
	"lists":        (*bursts).lists,
	"renewals":     (*bursts).renewals,
	"logins":       (*bursts).logins,
	"connections":  (*bursts).connections,
	"slow-watcher": (*bursts).slowWatcher,
}

func (c *cluster) prepareBursts(kind string, count, size int) (b *bursts, err error) {
	prepare, isKnown := burstKinds[kind]
	if !isKnown {
		return nil, fmt.Errorf("unknown kind of burst %q", kind)
	}
	collectGarbageNormally()
	b = &bursts{cluster: c, count: count, size: size}
	if b.leader, err = c.find(true); err != nil {
		return nil, err
	}
	if b.send, err = prepare(b); err != nil {
		return nil, err
	}
	// The preparation's writes must not delay the bursts.
	time.Sleep(flushDelay)
	return b, syncFileSystem(c.members[b.leader].dataDir)
}

// collectGarbageNormally suits a client that needs more than heapBytes, and one that page faults would disturb.
func collectGarbageNormally() {
	debug.SetGCPercent(100)
	debug.SetMemoryLimit(math.MaxInt64)
}

// run counts each burst as one operation. A burst that outlasts the interval delays the next one.
func (b *bursts) run() (sample, error) {
	var durations []time.Duration
	start := time.Now()
	for number := range b.count {
		began := time.Now()
		if err := b.send(number); err != nil {
			return sample{}, err
		}
		durations = append(durations, time.Since(began))
		time.Sleep(time.Until(began.Add(burstInterval)))
	}
	return summarize(durations, time.Since(start)), nil
}

// largeWrites go through a follower.
func (b *bursts) largeWrites() (sendBurst, error) {
	follower, err := b.follower()
	return func(int) error { return b.fill(follower, burstPrefix, b.size, txnBytesMax) }, err
}

// deletions end when a watcher has received the deleted values.
func (b *bursts) deletions() (sendBurst, error) {
	for number := range b.count {
		if err := b.fill(b.leader, numbered(burstPrefix, number), b.size, smallValueBytes); err != nil {
			return nil, err
		}
	}
	events, err := watchPrefix(b.client(b.leader), burstPrefix, clientv3.WithPrevKV())
	return func(number int) error {
		if _, err := b.do(b.leader, clientv3.OpDelete(numbered(burstPrefix, number), clientv3.WithPrefix())); err != nil {
			return err
		}
		return awaitEvents(events, b.size)
	}, err
}

func (b *bursts) lists() (sendBurst, error) {
	return func(int) error {
		return each(listClients, listClients, func(int) error { return b.readPrefix(b.leader, burstPrefix, b.size) })
	}, b.fill(b.leader, burstPrefix, b.size, objectBytes)
}

func (b *bursts) renewals() (sendBurst, error) {
	ids, err := b.grant(b.leader, b.size)
	return func(int) error { return each(renewalRepeats, 1, func(int) error { return b.renewAll(b.leader, ids) }) }, err
}

// logins enables authentication. Other clients continue, because their certificate belongs to root.
func (b *bursts) logins() (sendBurst, error) {
	const user, password = "root", "password"
	client := b.client(b.leader)
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	_, addErr := client.UserAdd(ctx, user, password)
	_, grantErr := client.UserGrantRole(ctx, user, "root")
	_, enableErr := client.AuthEnable(ctx)
	return func(int) error {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		return each(b.size, b.size, func(int) error {
			_, err := client.Authenticate(ctx, user, password)
			return err
		})
	}, errors.Join(addErr, grantErr, enableErr)
}

// connections stay open, each with a watcher, like those of a failed member's clients.
func (b *bursts) connections() (sendBurst, error) {
	return func(int) error {
		return each(b.size, b.size, func(n int) error {
			client, err := b.dial([]string{b.members[b.leader].endpoint})
			if err == nil {
				_, err = watchPrefix(client, numbered(burstPrefix, n))
			}
			return err
		})
	}, nil
}

// slowWatcher writes objects faster than their watcher can receive them.
func (b *bursts) slowWatcher() (sendBurst, error) {
	client, err := b.dial([]string{b.members[b.leader].endpoint}, grpc.WithContextDialer(dialSlowLink))
	if err != nil {
		return nil, err
	}
	events, err := watchPrefix(client, burstPrefix)
	return func(int) error {
		if err := b.fill(b.leader, burstPrefix, b.size, objectBytes); err != nil {
			return err
		}
		return awaitEvents(events, b.size)
	}, err
}

// slowLink limits the rate at which a client receives.
type slowLink struct {
	net.Conn
	busyUntil time.Time
}

func dialSlowLink(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	return &slowLink{Conn: conn}, err
}

func (l *slowLink) Read(buffer []byte) (int, error) {
	n, err := l.Conn.Read(buffer)
	if earliest := time.Now().Add(-slowLinkCredit); l.busyUntil.Before(earliest) {
		l.busyUntil = earliest
	}
	l.busyUntil = l.busyUntil.Add(time.Duration(float64(n) / slowLinkBytesPerSecond * float64(time.Second)))
	time.Sleep(time.Until(l.busyUntil))
	return n, err
}
