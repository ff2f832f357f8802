// A FUSE file that behaves like a slow block device. It serves one request at a time.
package main

import (
	"context"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	// The backing file is sparse, and has room for the servers' quota.
	deviceBytes = 16 << 30
	// A transfer may use this much of the idle time before it, so that the emulation's overhead does not lower the throughput.
	burst = 2 * time.Millisecond
)

type device struct {
	fs.Inode
	backing        *os.File
	syncLatency    time.Duration
	bytesPerSecond float64

	mutex     sync.Mutex
	busyUntil time.Time
}

func (d *device) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, deviceBytes
	return 0
}

// Open bypasses the page cache, so that every write is throttled when it is issued.
func (d *device) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

func (d *device) Read(_ context.Context, _ fs.FileHandle, buffer []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	d.transfer(len(buffer))
	return fuse.ReadResultFd(d.backing.Fd(), offset, len(buffer)), 0
}

func (d *device) Write(_ context.Context, _ fs.FileHandle, data []byte, offset int64) (uint32, syscall.Errno) {
	d.transfer(len(data))
	written, err := d.backing.WriteAt(data, offset)
	return uint32(written), fs.ToErrno(err)
}

// Fsync receives the loop device's flushes.
func (d *device) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	d.occupy(d.syncLatency, 0)
	return 0
}

func (d *device) transfer(bytes int) {
	d.occupy(time.Duration(float64(bytes)/d.bytesPerSecond*float64(time.Second)), burst)
}

// occupy blocks the device for cost, less the idle time before the request, up to credit.
func (d *device) occupy(cost, credit time.Duration) {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	if earliest := time.Now().Add(-credit); d.busyUntil.Before(earliest) {
		d.busyUntil = earliest
	}
	d.busyUntil = d.busyUntil.Add(cost)
	// time.Sleep can be a millisecond late. The loop resumes a sleep that a signal has interrupted.
	for left := time.Until(d.busyUntil); left > 0; left = time.Until(d.busyUntil) {
		pause := unix.NsecToTimespec(left.Nanoseconds())
		_ = unix.Nanosleep(&pause, nil)
	}
}
