// Command load is the load generator of `cargo xtask bench`. It sends Kubernetes' requests through etcd's Go client, and
// measures what they cost the servers. The program contains nothing specific to Quorate.
//
// It reads one JSON request per line from stdin, and answers each with one JSON sample on stdout. Any error is fatal.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strings"
	"time"
)

// The generator shares the CPUs with the servers, so it collects garbage only when its heap reaches this size.
const heapBytes = 512 << 20

// request mirrors `Action` in xtask/src/bench/kubernetes/generator.rs. Each action uses only some of the fields.
type request struct {
	Action          string
	Count           int
	Rounds          int
	Rate            int
	Seconds         float64
	ProbeIntervalMs int `json:"probe_interval_ms"`
	Member          int
}

func main() {
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(heapBytes)
	if err := serve(); err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}

func serve() error {
	var config clusterConfig
	endpoints := flag.String("endpoints", "", "the members' client URLs")
	pids := flag.String("pids", "", "the members' process IDs")
	dataDirs := flag.String("data-dirs", "", "the members' data directories")
	flag.StringVar(&config.tls.TrustedCAFile, "cacert", "", "the CA certificate")
	flag.StringVar(&config.tls.CertFile, "cert", "", "the client certificate")
	flag.StringVar(&config.tls.KeyFile, "key", "", "the client key")
	objects := flag.Int("objects", 0, "the number of objects")
	clients := flag.Int("clients", 0, "the number of concurrent requests at saturation")
	flag.Parse()
	config.endpoints = strings.Split(*endpoints, ",")
	config.pids = strings.Split(*pids, ",")
	config.dataDirs = strings.Split(*dataDirs, ",")

	cluster, err := connect(config)
	if err != nil {
		return err
	}
	load := newWorkload(cluster, *objects, *clients)
	requests, samples := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var next request
		if err := requests.Decode(&next); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		result, err := load.perform(next)
		if err != nil {
			return fmt.Errorf("%s: %w", next.Action, err)
		}
		if err := samples.Encode(result); err != nil {
			return err
		}
	}
}

func (w *workload) perform(r request) (sample, error) {
	duration := time.Duration(r.Seconds * float64(time.Second))
	switch r.Action {
	case "watch":
		return sample{}, w.startWatchers()
	case "create":
		return w.measureWrites(func() (sample, error) { return w.create(r.Count) })
	case "update":
		return w.measureWrites(func() (sample, error) { return w.update(r.Count) })
	case "steady":
		return w.measureWrites(func() (sample, error) { return w.updateAtRate(r.Rate, duration) })
	case "list":
		return w.measure(func() (sample, error) { return w.list(r.Count) })
	case "list-keys":
		return w.measure(func() (sample, error) { return w.listKeys(r.Count) })
	case "compact":
		interval := time.Duration(r.ProbeIntervalMs) * time.Millisecond
		return w.measureWrites(func() (sample, error) { return w.compactWithProbe(interval) })
	case "churn":
		return w.measureWrites(func() (sample, error) { return w.churn(r.Rounds, r.Count) })
	case "idle":
		return w.measure(func() (sample, error) { return idle(duration), nil })
	case "prepare-crash":
		return w.prepareCrash(r.Count)
	case "await-read":
		return sample{}, w.awaitRead(r.Member)
	}
	return sample{}, errors.New("unknown action")
}

// idle counts each second as one operation.
func idle(duration time.Duration) sample {
	time.Sleep(duration)
	return sample{Operations: duration.Seconds(), Seconds: duration.Seconds()}
}
