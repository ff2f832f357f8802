// Creates and updates objects with the transactions that the Kubernetes API server uses.
package main

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	prefix        = "/registry/pods/"
	namespaces    = 200
	valueBytesMin = 2_000
	valueBytesMax = 10_000
)

// Each kind of request draws from a separate random stream.
const (
	keyStream = iota
	createStream
	updateStream
	probeStream
	scatterStream
	rangeStream
	lightStream
)

type object struct {
	key string
	// The lock is held during a write, so a failed comparison is always the server's fault.
	sync.Mutex
	revision int64
}

type workload struct {
	*cluster
	clients int
	// In creation order, which is random with respect to the keys.
	objects []object
	// How many objects have been created, and how many updates have been drawn from updateStream.
	created, updated int
	// How many writes have been acknowledged, and how many superseded revisions await compaction.
	writes, superseded atomic.Int64
	// The cluster's revision before the first write.
	baseRevision int64
	compactions  int
	watchers     []*watcher
	writer       *writer
	// The state of the workloads that do not use objects.
	smallKeys int
	apiServer *apiServer
	stopPuts  func() (sample, error)
	bursts    *bursts
	light     *lightClient
}

func newWorkload(c *cluster, objects, clients int) *workload {
	w := &workload{cluster: c, clients: clients, objects: make([]object, objects)}
	for n := range w.objects {
		random := seeded(keyStream, n)
		w.objects[n].key = prefix + namespace(random.IntN(namespaces)) + "/" + objectName(random, n)
	}
	return w
}

func namespace(n int) string {
	return fmt.Sprintf("namespace-%03d", n)
}

func objectName(random *rand.Rand, n int) string {
	return fmt.Sprintf("pod-%010x-%d", random.Int64N(1<<40), n)
}

// seeded returns the generator for request n, so that every server gets the same requests regardless of timing.
func seeded(stream, n int) *rand.Rand {
	var seed [32]byte
	seed[0] = byte(stream)
	binary.LittleEndian.PutUint64(seed[1:], uint64(n))
	return rand.New(rand.NewChaCha8(seed))
}

func incompressible(random *rand.Rand, size int) []byte {
	value := make([]byte, 0, size+8)
	for len(value) < size {
		value = binary.LittleEndian.AppendUint64(value, random.Uint64())
	}
	return value[:size]
}

func objectValue(random *rand.Rand) []byte {
	return incompressible(random, valueBytesMin+random.IntN(valueBytesMax-valueBytesMin+1))
}

// revision is the cluster's revision when no write is in flight.
func (w *workload) revision() int64 {
	return w.baseRevision + w.writes.Load()
}

// create creates the next count objects.
func (w *workload) create(count int) (sample, error) {
	first := w.created
	w.created += count
	return saturate(count, w.clients, func(n int) error {
		return w.write(n, &w.objects[first+n], seeded(createStream, first+n))
	})
}

func (w *workload) update(count int) (sample, error) {
	defer func() { w.updated += count }()
	return saturate(count, w.clients, w.sendUpdate)
}

func (w *workload) updateAtRate(rate int, duration time.Duration) (sample, error) {
	s, err := atRate(rate, duration, w.sendUpdate)
	w.updated += int(s.Operations)
	return s, err
}

func (w *workload) sendUpdate(n int) error {
	random := seeded(updateStream, w.updated+n)
	return w.write(n, w.randomObject(random), random)
}

func (w *workload) randomObject(random *rand.Rand) *object {
	return &w.objects[random.IntN(w.created)]
}

// write is a compare-and-swap on the object's revision, which is 0 for a new object.
func (w *workload) write(request int, o *object, random *rand.Rand) error {
	put := clientv3.OpPut(o.key, string(objectValue(random)))
	o.Lock()
	defer o.Unlock()
	unchanged := clientv3.Compare(clientv3.ModRevision(o.key), "=", o.revision)
	var otherwise []clientv3.Op
	if o.revision != 0 {
		otherwise = append(otherwise, clientv3.OpGet(o.key))
		w.superseded.Add(1)
	}
	response, err := w.do(request, clientv3.OpTxn([]clientv3.Cmp{unchanged}, []clientv3.Op{put}, otherwise))
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", o.key, err)
	}
	if !response.Txn().Succeeded {
		return fmt.Errorf("%s is no longer at revision %d, but no other client writes it", o.key, o.revision)
	}
	o.revision = response.Txn().Header.Revision
	w.writes.Add(1)
	return nil
}
