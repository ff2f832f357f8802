// The actions that xtask can request.
package main

import (
	"errors"
	"time"
)

// request mirrors `Action` in xtask/src/bench/action.rs. Each action uses only some of the fields.
type request struct {
	Action          string
	Count           int
	Rounds          int
	Rate            int
	Seconds         float64
	ProbeIntervalMs int `json:"probe_interval_ms"`
	Command         []string
	Kubeconfig      kubeconfig
	Member          int
	Corpus          string
	ValueBytes      int `json:"value_bytes"`
	Batch           int
	Kind            string
	Size            int
	Paged           bool
}

func (w *workload) perform(r request) (result sample, err error) {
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
	case "run":
		return w.measure(func() (sample, error) { return saturate(1, 1, func(int) error { return run(r.Command...) }) })
	case "scatter":
		return w.measureWrites(func() (sample, error) { return sample{}, w.scatter(r.Count) })
	case "read-ranges":
		return w.measure(func() (sample, error) { return w.readRanges(r.Count) })
	case "api-connect":
		w.apiServer, err = connectAPIServer(r.Kubeconfig, w.clients)
		time.Sleep(flushDelay)
		return sample{}, err
	case "api-create":
		return w.measureWrites(func() (sample, error) { return w.apiServer.create(r.Count) })
	case "api-list":
		return w.measure(func() (sample, error) { return w.apiServer.list(r.Count, r.Paged) })
	case "prepare-crash":
		return w.prepareCrash(r.Count)
	case "await-read":
		return sample{}, w.awaitRead(r.Member)
	case "start-writes":
		return sample{}, w.startWrites(r.Rate)
	case "stop-writes":
		return w.writer.finish()
	case "re-add":
		return sample{}, w.reAdd(r.Member)
	case "await-catch-up":
		return w.awaitCatchUp(r.Member)
	case "find-follower":
		follower, err := w.follower()
		return sample{Member: follower}, err
	case "find-leader":
		leader, err := w.find(true)
		return sample{Member: leader}, err
	case "fill-large":
		return sample{}, w.fillLarge(r.Corpus, r.Count, r.ValueBytes)
	case "fill-small":
		return sample{}, w.fillSmall(r.Corpus, r.Count, r.ValueBytes, r.Batch)
	case "start-puts":
		w.stopPuts = w.startPuts(r.Member, r.Rate)
		return sample{}, nil
	case "stop-puts":
		return w.stopPuts()
	case "renew":
		return w.renewInTurn(r.Count)
	case "prepare-bursts":
		w.bursts, err = w.prepareBursts(r.Kind, r.Count, r.Size)
		return sample{}, err
	case "send-bursts":
		return w.bursts.run()
	case "start-light-client":
		w.light, err = w.startLightClient()
		return sample{}, err
	case "stop-light-client":
		return w.light.finish()
	case "await-write":
		return sample{}, w.awaitWrite(r.Member)
	}
	return sample{}, errors.New("unknown action")
}

// idle counts each second as one operation.
func idle(duration time.Duration) sample {
	time.Sleep(duration)
	return sample{Operations: duration.Seconds(), Seconds: duration.Seconds()}
}
