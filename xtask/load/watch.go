// Watches the objects on every member, as API servers do, and checks that no event is lost.
package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

type watcher struct {
	client *clientv3.Client
	// The revision of the last event received.
	revision atomic.Int64
	stopped  chan error
}

func (w *workload) startWatchers() error {
	response, err := w.get(0, prefix)
	if err != nil {
		return err
	}
	w.baseRevision = response.Header.Revision
	for _, m := range w.members {
		client, err := w.dial([]string{m.endpoint})
		if err != nil {
			return err
		}
		watcher := &watcher{client: client, stopped: make(chan error, 1)}
		watcher.revision.Store(w.baseRevision)
		responses := client.Watch(clientv3.WithRequireLeader(context.Background()), prefix,
			clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(w.baseRevision+1))
		go func() { watcher.stopped <- fmt.Errorf("watch on %s: %w", m.endpoint, watcher.receive(responses)) }()
		w.watchers = append(w.watchers, watcher)
	}
	return nil
}

// receive relies on every revision being one write to one object.
func (w *watcher) receive(responses clientv3.WatchChan) error {
	for response := range responses {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			expected := w.revision.Load() + 1
			if event.Kv.ModRevision != expected {
				return fmt.Errorf("received revision %d, expected %d", event.Kv.ModRevision, expected)
			}
			if len(event.Kv.Value) < valueBytesMin || event.IsModify() && len(event.PrevKv.GetValue()) < valueBytesMin {
				return fmt.Errorf("the event at revision %d lacks its value or its previous value", expected)
			}
			w.revision.Store(expected)
		}
	}
	return errors.New("the stream was closed")
}

// awaitWatchers waits until every watcher has received every acknowledged write.
func (w *workload) awaitWatchers() error {
	return poll("the watchers to catch up", 5*time.Millisecond, func() (bool, error) {
		caughtUp := true
		for _, watcher := range w.watchers {
			select {
			case err := <-watcher.stopped:
				return false, err
			default:
				caughtUp = caughtUp && watcher.revision.Load() == w.revision()
			}
		}
		return caughtUp, nil
	})
}

func (w *workload) stopWatchers() {
	for _, watcher := range w.watchers {
		watcher.client.Close()
	}
	w.watchers = nil
}
