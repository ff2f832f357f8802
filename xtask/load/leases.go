// Grants and renews leases.
package main

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// In seconds. No phase lasts that long.
const leaseTTL = 3600

func (c *cluster) grant(member, count int) ([]int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	ids := make([]int64, count)
	return ids, each(count, fillClients, func(n int) error {
		lease, err := c.client(member).Grant(ctx, leaseTTL)
		if err == nil {
			ids[n] = int64(lease.ID)
		}
		return err
	})
}

func (c *cluster) openRenewals(ctx context.Context, member int) (pb.Lease_LeaseKeepAliveClient, error) {
	return pb.NewLeaseClient(c.client(member).ActiveConnection()).LeaseKeepAlive(ctx)
}

func awaitRenewal(stream pb.Lease_LeaseKeepAliveClient, id int64) error {
	response, err := stream.Recv()
	if err == nil && (response.ID != id || response.TTL != leaseTTL) {
		return fmt.Errorf("renewing lease %x returned lease %x with a TTL of %d", id, response.ID, response.TTL)
	}
	return err
}

// renewAll sends all renewals on a new stream without waiting for responses, as the client's KeepAlive does.
func (c *cluster) renewAll(member int, ids []int64) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	stream, err := c.openRenewals(ctx, member)
	if err != nil {
		return err
	}
	go func() {
		for _, id := range ids {
			// Recv returns the cause.
			if stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) != nil {
				return
			}
		}
	}()
	for _, id := range ids {
		if err := awaitRenewal(stream, id); err != nil {
			return err
		}
	}
	return nil
}

// renewInTurn renews one lease on the leader, each time after the previous response.
func (c *cluster) renewInTurn(count int) (sample, error) {
	leader, err := c.find(true)
	if err != nil {
		return sample{}, err
	}
	ids, err := c.grant(leader, 1)
	if err != nil {
		return sample{}, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	stream, err := c.openRenewals(ctx, leader)
	if err != nil {
		return sample{}, err
	}
	return c.measure(func() (sample, error) {
		return saturate(count, 1, func(int) error {
			if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: ids[0]}); err != nil {
				return err
			}
			return awaitRenewal(stream, ids[0])
		})
	})
}
