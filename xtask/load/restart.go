// The client's part of a restart. The caller kills and starts the member between prepareCrash and awaitRead,
// or recovers it before awaitWrite.
package main

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const retryInterval = 10 * time.Millisecond

// prepareCrash returns a follower right after a burst of updates, so that the member has a log to replay. Killing the
// leader would measure the election timeout instead.
func (w *workload) prepareCrash(updates int) (s sample, err error) {
	if s.Member, err = w.follower(); err != nil {
		return s, err
	}
	if _, err := w.update(updates); err != nil {
		return s, err
	}
	defer w.stopWatchers()
	return s, w.awaitWatchers()
}

// awaitRead waits until a member serves a linearizable read, and checks that it has every acknowledged write.
func (w *workload) awaitRead(member int) error {
	client, err := w.dialEagerly(w.members[member].endpoint)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return poll("the restarted member to serve a read", retryInterval, func() (bool, error) {
		response, err := client.Get(ctx, w.objects[0].key)
		if err == nil && response.Header.Revision != w.revision() {
			return false, fmt.Errorf("the restarted member is at revision %d, expected %d", response.Header.Revision, w.revision())
		}
		return err == nil, nil
	})
}

// awaitWrite waits until a recovered member accepts a write, and checks that it has every object.
func (w *workload) awaitWrite(member int) error {
	client, err := w.dialEagerly(w.members[member].endpoint)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	count := clientv3.OpGet(prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	return poll("the recovered member to accept a write", retryInterval, func() (bool, error) {
		response, err := client.Txn(ctx).Then(count, clientv3.OpPut("/recovered", "")).Commit()
		if err != nil {
			return false, nil
		}
		if found := response.Responses[0].GetResponseRange().Count; found != int64(w.created) {
			return false, fmt.Errorf("the recovered member has %d of %d objects", found, w.created)
		}
		return true, nil
	})
}
