package main

// Requests to the test harness, which kills and starts members and restores snapshots with upstream etcd's tools. The
// program prints `ask REQUEST` and reads a one-line response.

import (
	"bufio"
	"fmt"
	"os"
	"strings"
)

type driver struct{ answers *bufio.Reader }

func newDriver() *driver { return &driver{bufio.NewReader(os.Stdin)} }

func (d *driver) ask(what string) string {
	fmt.Printf("ask %s\n", what)
	answer, err := d.answers.ReadString('\n')
	must(err)
	answer = strings.TrimSpace(answer)
	if strings.HasPrefix(answer, "cannot") {
		panic(answer)
	}
	return answer
}

// kill sends SIGKILL to the member and returns after the process has exited.
func (d *driver) kill(endpoint string) { d.ask("kill " + endpoint) }

// start returns when the member serves requests again.
func (d *driver) start(endpoint string) { d.ask("start " + endpoint) }

// restore restores the snapshot with upstream etcdutl, starts a new etcd on it, and returns its URL.
func (d *driver) restore(file string) string { return d.ask("restore " + file) }
