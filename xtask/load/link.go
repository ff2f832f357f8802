// Emulates long and slow network links.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
)

// A long link holds this much in each direction, which is more than any flow control window of the servers.
const (
	chunkBytes        = 64 << 10
	chunksInFlightMax = 1024
)

// serveLinks forwards each LISTEN=TARGET pair of addresses with a delay. It prints a line of JSON when it is ready, and
// exits when stdin is closed.
func serveLinks(arguments []string) error {
	flags := flag.NewFlagSet("link", flag.ExitOnError)
	roundTrip := flags.Duration("round-trip", 0, "the delay of both directions together")
	if err := flags.Parse(arguments); err != nil {
		return err
	}
	ended := make(chan error, flags.NArg()+1)
	for _, pair := range flags.Args() {
		address, target, _ := strings.Cut(pair, "=")
		listener, err := net.Listen("tcp", address)
		if err != nil {
			return err
		}
		go func() {
			for {
				near, err := listener.Accept()
				if err != nil {
					ended <- err
					return
				}
				go forward(near, target, *roundTrip/2)
			}
		}()
	}
	fmt.Println(`"ready"`)
	go func() {
		_, err := io.Copy(io.Discard, os.Stdin)
		ended <- err
	}()
	return <-ended
}

func forward(near net.Conn, target string, delay time.Duration) {
	far, err := net.Dial("tcp", target)
	if err != nil {
		// The member has not started yet, and its peers will retry.
		near.Close()
		return
	}
	go copyDelayed(near, far, delay)
	copyDelayed(far, near, delay)
}

// copyDelayed keeps reading while earlier chunks are delayed. It closes `to`, which also ends the other direction.
func copyDelayed(to, from net.Conn, delay time.Duration) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan chunk, chunksInFlightMax)
	go func() {
		defer close(inFlight)
		buffer := make([]byte, chunkBytes)
		for {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			inFlight <- chunk{slices.Clone(buffer[:n]), time.Now().Add(delay)}
		}
	}()
	defer to.Close()
	for next := range inFlight {
		time.Sleep(time.Until(next.due))
		if _, err := to.Write(next.data); err != nil {
			from.Close()
		}
	}
}

// A slow link that was idle may catch up by this much, which also makes up for sleeping too long.
const linkCredit = 5 * time.Millisecond

type slowConn struct {
	net.Conn
	bytesPerSecond float64
	busyUntil      time.Time
}

// withSlowLink limits the rate at which a client receives.
func withSlowLink(bytesPerSecond float64) grpc.DialOption {
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		return &slowConn{Conn: conn, bytesPerSecond: bytesPerSecond}, err
	})
}

func (c *slowConn) Read(buffer []byte) (int, error) {
	n, err := c.Conn.Read(buffer)
	if earliest := time.Now().Add(-linkCredit); c.busyUntil.Before(earliest) {
		c.busyUntil = earliest
	}
	c.busyUntil = c.busyUntil.Add(time.Duration(float64(n) / c.bytesPerSecond * float64(time.Second)))
	time.Sleep(time.Until(c.busyUntil))
	return n, err
}
