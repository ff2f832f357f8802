// Writes, reads and watches the keys below a prefix, and checks their number.
package main

import (
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func numbered(prefix string, n int) string {
	return fmt.Sprintf("%s%06d/", prefix, n)
}

// fill writes numbered keys in large transactions.
func (c *cluster) fill(member int, prefix string, count, valueBytes int) error {
	perTxn := min(txnOpsMax, txnBytesMax/valueBytes)
	return each((count+perTxn-1)/perTxn, fillClients, func(txn int) error {
		random := seeded(createStream, txn)
		var puts []clientv3.Op
		for n := txn * perTxn; n < min(count, (txn+1)*perTxn); n++ {
			puts = append(puts, clientv3.OpPut(numbered(prefix, n), string(incompressible(random, valueBytes))))
		}
		_, err := c.do(member, clientv3.OpTxn(nil, puts, nil))
		return err
	})
}

func (c *cluster) readPrefix(member int, prefix string, count int) error {
	response, err := c.get(member, prefix, clientv3.WithPrefix())
	if err == nil && len(response.Kvs) != count {
		return fmt.Errorf("read %d of %d keys below %s", len(response.Kvs), count, prefix)
	}
	return err
}

// watchPrefix returns once the watcher exists.
func watchPrefix(client *clientv3.Client, prefix string, options ...clientv3.OpOption) (clientv3.WatchChan, error) {
	// Watch waits for the server, and a deadline on its context would also end the watcher.
	defer time.AfterFunc(timeout, func() { client.Close() }).Stop()
	responses := client.Watch(client.Ctx(), prefix, append(options, clientv3.WithPrefix(), clientv3.WithCreatedNotify())...)
	if first := <-responses; !first.Created {
		return nil, errors.Join(fmt.Errorf("cannot watch %s", prefix), first.Err())
	}
	return responses, nil
}

func awaitEvents(responses clientv3.WatchChan, count int) error {
	deadline := time.After(timeout)
	for received := 0; received != count; {
		select {
		case response, isOpen := <-responses:
			if received += len(response.Events); !isOpen || received > count || response.Err() != nil {
				return errors.Join(fmt.Errorf("received %d of %d events", received, count), response.Err())
			}
		case <-deadline:
			return fmt.Errorf("timed out after %d of %d events", received, count)
		}
	}
	return nil
}
