// The heavy clients. Each function prepares its data, and returns the work to time.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc/metadata"
)

const (
	dataPrefix = "/neighbour/"
	// The two data sets: many small keys, and 16 MB of objects.
	smallKeys   = 20_000
	objects     = 2_000
	objectBytes = 8_000
	leases      = 1_000
)

type work = func() error

// neighbours mirrors `Neighbour` in xtask/src/bench/bystander/neighbour.rs, which describes them.
var neighbours = map[string]func(*neighbour) (work, error){
	"none":              func(*neighbour) (work, error) { return func() error { return nil }, nil },
	"resuming-watchers": resumingWatchers,
	"slow-watcher":      slowWatcher,
	"large-read":        largeRead,
	"lists":             lists,
	"large-writes":      largeWrites,
	"deletion":          deletion,
	"locks":             locks,
	"renewals":          func(n *neighbour) (work, error) { return renewals(n.ctx, n) },
	"jwt-renewals":      jwtRenewals,
	"time-to-live":      timeToLive,
	"expiry":            expiry,
	"logins":            logins,
	"crowd":             crowd,
	"compaction":        compaction,
	"snapshots":         snapshots,
}

func resumingWatchers(n *neighbour) (work, error) {
	const quietPrefix = "/quiet/"
	client, watchers := n.leader.client, n.scaled(300)
	before, err := client.Get(n.ctx, quietPrefix)
	if err != nil {
		return nil, err
	}
	if err := fill(n.ctx, client, dataPrefix, n.scaled(smallKeys), smallValueBytes); err != nil {
		return nil, err
	}
	return func() error {
		return each(watchers, watchers, func(number int) error {
			events, err := n.watch(client, numbered(quietPrefix, number), clientv3.WithRev(before.Header.Revision+1))
			if err != nil {
				return err
			}
			return receive(events, 1)
		})
	}, n.load(quietPrefix, watchers, smallValueBytes)
}

func slowWatcher(n *neighbour) (work, error) {
	client, err := n.dial([]string{n.leader.endpoint}, withSlowLink(5e6))
	if err != nil {
		return nil, err
	}
	events, err := n.watch(client, dataPrefix)
	return func() error {
		if err := fill(n.ctx, n.leader.client, dataPrefix, n.scaled(objects), objectBytes); err != nil {
			return err
		}
		return receive(events, n.scaled(objects))
	}, err
}

// largeRead reads the same objects several times in one transaction, which saves loading more.
func largeRead(n *neighbour) (work, error) {
	client, err := n.dial([]string{n.leader.endpoint}, withSlowLink(25e6))
	if err != nil {
		return nil, err
	}
	ranges := slices.Repeat([]clientv3.Op{clientv3.OpGet(dataPrefix, clientv3.WithPrefix())}, 4)
	return func() error {
		response, err := client.Txn(n.ctx).Then(ranges...).Commit()
		if err != nil {
			return err
		}
		received := 0
		for _, op := range response.Responses {
			received += len(op.GetResponseRange().GetKvs())
		}
		if expected := len(ranges) * n.scaled(objects); received != expected {
			return fmt.Errorf("received %d of %d keys", received, expected)
		}
		return nil
	}, n.load(dataPrefix, n.scaled(objects), objectBytes)
}

func lists(n *neighbour) (work, error) {
	return func() error {
		return each(16, 16, func(int) error {
			return read(n.ctx, n.leader.client, n.scaled(objects), dataPrefix, clientv3.WithPrefix())
		})
	}, n.load(dataPrefix, n.scaled(objects), objectBytes)
}

func largeWrites(n *neighbour) (work, error) {
	return func() error { return fill(n.ctx, n.follower.client, dataPrefix, n.scaled(16), txnBytesMax) }, nil
}

func deletion(n *neighbour) (work, error) {
	if err := n.load(dataPrefix, n.scaled(smallKeys), smallValueBytes); err != nil {
		return nil, err
	}
	events, err := n.watch(n.leader.client, dataPrefix, clientv3.WithPrevKV())
	return func() error {
		if _, err := n.leader.client.Delete(n.ctx, dataPrefix, clientv3.WithPrefix()); err != nil {
			return err
		}
		return receive(events, n.scaled(smallKeys))
	}, err
}

func locks(n *neighbour) (work, error) {
	session, err := concurrency.NewSession(n.leader.client)
	return func() error {
		return each(n.scaled(500), 64, func(number int) error {
			mutex := concurrency.NewMutex(session, numbered(dataPrefix, number))
			if err := mutex.Lock(n.ctx); err != nil {
				return err
			}
			return mutex.Unlock(n.ctx)
		})
	}, err
}

func renewals(ctx context.Context, n *neighbour) (work, error) {
	ids, err := n.grant(dataPrefix, n.scaled(leases), longTTL)
	return func() error {
		for range 10 {
			n.renewalWaits++
			if expired, err := n.renew(ctx, ids); err != nil {
				return err
			} else if expired > 0 {
				return fmt.Errorf("%d leases have expired", expired)
			}
		}
		return nil
	}, err
}

func jwtRenewals(n *neighbour) (work, error) {
	if err := n.enableAuth(dataPrefix); err != nil {
		return nil, err
	}
	login, err := n.leader.client.Authenticate(n.ctx, user, password)
	if err != nil {
		return nil, err
	}
	return renewals(metadata.AppendToOutgoingContext(n.ctx, rpctypes.TokenFieldNameGRPC, login.Token), n)
}

func timeToLive(n *neighbour) (work, error) {
	ids, err := n.grant(dataPrefix, n.scaled(leases), longTTL)
	return func() error {
		return each(len(ids), n.scaled(500), func(number int) error {
			response, err := n.follower.client.TimeToLive(n.ctx, ids[number%len(ids)], clientv3.WithAttachedKeys())
			if err == nil && len(response.Keys) != 1 {
				return fmt.Errorf("a lease has %d keys instead of one", len(response.Keys))
			}
			return err
		})
	}, err
}

// expiry renews all leases at once to align their deadlines, and returns when those are reached.
func expiry(n *neighbour) (work, error) {
	const ttl = 4
	events, err := n.watch(n.leader.client, dataPrefix, clientv3.WithFilterPut())
	if err != nil {
		return nil, err
	}
	ids, err := n.grant(dataPrefix, n.scaled(2*leases), ttl)
	if err != nil {
		return nil, err
	}
	deadline := time.Now().Add(ttl * time.Second)
	if expired, err := n.renew(n.ctx, ids); err != nil || expired > 0 {
		return nil, errors.Join(errors.New("cannot renew the leases before they expire. Is the host busy?"), err)
	}
	time.Sleep(time.Until(deadline))
	return func() error { return receive(events, len(ids)) }, nil
}

func logins(n *neighbour) (work, error) {
	return func() error {
		return each(n.scaled(24), n.scaled(24), func(int) error {
			_, err := n.leader.client.Authenticate(n.ctx, user, password)
			return err
		})
	}, n.enableAuth(dataPrefix)
}

// crowd leaves its connections open, so that their memory counts.
func crowd(n *neighbour) (work, error) {
	return func() error {
		return each(n.scaled(500), n.scaled(500), func(number int) error {
			client, err := n.dial([]string{n.leader.endpoint})
			if err != nil {
				return err
			}
			if err := read(n.ctx, client, 0, numbered(dataPrefix, number)); err != nil {
				return err
			}
			_, err = n.watch(client, numbered(dataPrefix, number))
			return err
		})
	}, nil
}

func compaction(n *neighbour) (work, error) {
	if err := fill(n.ctx, n.leader.client, dataPrefix, n.scaled(smallKeys), smallValueBytes); err != nil {
		return nil, err
	}
	deleted, err := n.leader.client.Delete(n.ctx, dataPrefix, clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	return func() error {
		_, err := n.leader.client.Compact(n.ctx, deleted.Header.Revision, clientv3.WithCompactPhysical())
		return err
	}, n.settle()
}

func snapshots(n *neighbour) (work, error) {
	return func() error {
		return each(3, 1, func(int) error {
			response, err := n.leader.client.SnapshotWithVersion(n.ctx)
			if err != nil {
				return err
			}
			defer response.Snapshot.Close()
			size, err := io.Copy(io.Discard, response.Snapshot)
			if err == nil && size < int64(n.scaled(objects)*objectBytes) {
				return fmt.Errorf("the snapshot has only %d bytes", size)
			}
			return err
		})
	}, n.load(dataPrefix, n.scaled(objects), objectBytes)
}
