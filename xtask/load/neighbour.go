// Prepares and times a heavy client. It runs in another process than the bystander, so that they share only the servers
// and the CPUs.
package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime/debug"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// The default limits of a transaction are 128 operations and 1.5 MiB.
	txnOpsMax   = 128
	txnBytesMax = 1 << 20
	// Concurrent requests while data is loaded.
	fillClients  = 16
	grantClients = 500
	user         = "neighbour"
	password     = "password"
)

// completion mirrors `Completion` in xtask/src/bench/bystander/sample.rs.
type completion struct {
	Seconds float64 `json:"seconds"`
	// How many times the neighbour waited for renewals before it continued.
	RenewalWaits int    `json:"renewal_waits"`
	Failure      string `json:"failure,omitempty"`
}

type neighbour struct {
	*cluster
	// Bounds the preparation and the work together.
	ctx              context.Context
	cancel           context.CancelFunc
	leader, follower member
	// Scales every count.
	percent      int
	work         func() error
	renewalWaits int
}

func (c *cluster) prepareNeighbour(name string, percent int) (n *neighbour, err error) {
	prepare, isKnown := neighbours[name]
	if !isKnown {
		return nil, errors.New("unknown neighbour")
	}
	// Some neighbours need more than the usual heap, and the others should not touch all of it.
	debug.SetGCPercent(100)
	debug.SetMemoryLimit(math.MaxInt64)
	n = &neighbour{cluster: c, percent: percent}
	if n.leader, n.follower, err = c.leaderAndFollower(); err != nil {
		return nil, err
	}
	n.ctx, n.cancel = context.WithTimeout(context.Background(), timeout)
	n.work, err = prepare(n)
	return n, err
}

// run reports a failure as a result, because the bystander's latencies still count.
func (n *neighbour) run() (c completion) {
	defer n.cancel()
	start := time.Now()
	if err := n.work(); err != nil {
		c.Failure = err.Error()
	}
	c.Seconds, c.RenewalWaits = time.Since(start).Seconds(), n.renewalWaits
	return c
}

func (n *neighbour) scaled(count int) int {
	return max(1, count*n.percent/100)
}

// each is saturate without the latencies.
func each(count, clients int, send func(n int) error) error {
	_, err := saturate(count, clients, send)
	return err
}

func numbered(prefix string, n int) string {
	return fmt.Sprintf("%s%06d/", prefix, n)
}

// fill writes numbered keys in large transactions.
func fill(ctx context.Context, client *clientv3.Client, prefix string, count, valueBytes int) error {
	perTxn := min(txnOpsMax, txnBytesMax/valueBytes)
	return each((count+perTxn-1)/perTxn, fillClients, func(txn int) error {
		random := seeded(createStream, txn)
		var puts []clientv3.Op
		for n := txn * perTxn; n < min(count, (txn+1)*perTxn); n++ {
			puts = append(puts, clientv3.OpPut(numbered(prefix, n), string(incompressible(random, valueBytes))))
		}
		_, err := client.Txn(ctx).Then(puts...).Commit()
		return err
	})
}

// load is fill, followed by settle.
func (n *neighbour) load(prefix string, count, valueBytes int) error {
	if err := fill(n.ctx, n.leader.client, prefix, count, valueBytes); err != nil {
		return err
	}
	return n.settle()
}

// settle waits until earlier writes are on the disk, so that they do not count as the neighbour's.
func (n *neighbour) settle() error {
	time.Sleep(flushDelay)
	return syncFileSystem(n.leader.dataDir)
}

// read fails unless it gets this many keys.
func read(ctx context.Context, client *clientv3.Client, count int, key string, options ...clientv3.OpOption) error {
	response, err := client.Get(ctx, key, options...)
	if err == nil && len(response.Kvs) != count {
		return fmt.Errorf("received %d of %d keys", len(response.Kvs), count)
	}
	return err
}

// watch returns once the watcher exists.
func (n *neighbour) watch(client *clientv3.Client, prefix string, options ...clientv3.OpOption) (clientv3.WatchChan, error) {
	responses := client.Watch(n.ctx, prefix, append(options, clientv3.WithPrefix(), clientv3.WithCreatedNotify())...)
	if first := <-responses; !first.Created {
		return nil, errors.Join(errors.New("the watcher was not created"), first.Err())
	}
	return responses, nil
}

// receive fails unless it gets this many events.
func receive(responses clientv3.WatchChan, count int) (err error) {
	received := 0
	for response := range responses {
		if received, err = received+len(response.Events), response.Err(); received >= count {
			break
		}
	}
	if received != count {
		return errors.Join(fmt.Errorf("received %d of %d events", received, count), err)
	}
	return nil
}

// grant gives each lease one key.
func (n *neighbour) grant(prefix string, count int, ttl int64) ([]clientv3.LeaseID, error) {
	ids := make([]clientv3.LeaseID, count)
	return ids, each(count, grantClients, func(number int) error {
		lease, err := n.leader.client.Grant(n.ctx, ttl)
		if err != nil {
			return err
		}
		ids[number] = lease.ID
		_, err = n.leader.client.Put(n.ctx, numbered(prefix, number), "", clientv3.WithLease(lease.ID))
		return err
	})
}

// renew sends all renewals on one stream without waiting, as the client's KeepAlive does. It returns how many of the
// leases had expired.
func (n *neighbour) renew(ctx context.Context, ids []clientv3.LeaseID) (expired int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := pb.NewLeaseClient(n.leader.client.ActiveConnection()).LeaseKeepAlive(ctx)
	if err != nil {
		return 0, err
	}
	go func() {
		for _, id := range ids {
			// Recv returns the cause.
			if stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(id)}) != nil {
				return
			}
		}
	}()
	for _, id := range ids {
		response, err := stream.Recv()
		if err != nil {
			return 0, err
		}
		if response.ID != int64(id) {
			return 0, fmt.Errorf("the response for lease %x is for lease %x", id, response.ID)
		}
		if response.TTL <= 0 {
			expired++
		}
	}
	return expired, nil
}

// enableAuth adds a user who may write the prefix. The client certificate belongs to root.
func (n *neighbour) enableAuth(prefix string) error {
	auth, failed := n.leader.client, func(_ any, err error) error { return err }
	readWrite := clientv3.PermissionType(clientv3.PermReadWrite)
	return errors.Join(
		failed(auth.UserAddWithOptions(n.ctx, "root", "", &clientv3.UserAddOptions{NoPassword: true})),
		failed(auth.UserGrantRole(n.ctx, "root", "root")),
		failed(auth.RoleAdd(n.ctx, user)),
		failed(auth.RoleGrantPermission(n.ctx, user, prefix, clientv3.GetPrefixRangeEnd(prefix), readWrite)),
		failed(auth.UserAdd(n.ctx, user, password)),
		failed(auth.UserGrantRole(n.ctx, user, user)),
		failed(auth.AuthEnable(n.ctx)),
	)
}
