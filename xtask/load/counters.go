// Reads the kernel's counters for the members' processes and block devices.
package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// The columns of a block device's `stat` file, from the kernel's Documentation/block/stat.rst.
const (
	writesColumn  = 4
	sectorsColumn = 6
	flushesColumn = 15
	sectorBytes   = 512
)

// counters are sums over the members. The device counters include file system journaling, and every other process that uses
// the device. They are zero on a file system without a block device.
type counters struct {
	CPUSeconds    float64 `json:"cpu_seconds"`
	ReadBytes     float64 `json:"read_bytes"`
	WriteBytes    float64 `json:"write_bytes"`
	DeviceBytes   float64 `json:"device_bytes"`
	DeviceWrites  float64 `json:"device_writes"`
	DeviceFlushes float64 `json:"device_flushes"`
}

func (c counters) since(earlier counters) counters {
	return counters{
		CPUSeconds:    c.CPUSeconds - earlier.CPUSeconds,
		ReadBytes:     c.ReadBytes - earlier.ReadBytes,
		WriteBytes:    c.WriteBytes - earlier.WriteBytes,
		DeviceBytes:   c.DeviceBytes - earlier.DeviceBytes,
		DeviceWrites:  c.DeviceWrites - earlier.DeviceWrites,
		DeviceFlushes: c.DeviceFlushes - earlier.DeviceFlushes,
	}
}

func (c *cluster) readCounters() (total counters, err error) {
	seen := map[uint64]bool{}
	for _, m := range c.members {
		var dir unix.Stat_t
		if err := unix.Stat(m.dataDir, &dir); err != nil {
			return total, fmt.Errorf("%s: %w", m.dataDir, err)
		}
		if !seen[dir.Dev] {
			seen[dir.Dev] = true
			if err := errors.Join(syncFileSystem(m.dataDir), total.addDevice(dir.Dev)); err != nil {
				return total, err
			}
		}
	}
	// The processes come last, so that a slow sync before the work does not add idle CPU time to it.
	for _, m := range c.members {
		if err := total.addProcess(m.pid); err != nil {
			return total, err
		}
	}
	return total, nil
}

func (c *counters) addProcess(pid int) error {
	// The clock that clock_getcpuclockid(3) returns. It counts nanoseconds, and includes threads that have exited.
	clock := int32(^pid<<3 | 2)
	var cpu unix.Timespec
	if err := unix.ClockGettime(clock, &cpu); err != nil {
		return fmt.Errorf("cannot read the CPU time of process %d: %w", pid, err)
	}
	read, err := procField(pid, "io", "read_bytes:")
	if err != nil {
		return err
	}
	written, err := procField(pid, "io", "write_bytes:")
	c.CPUSeconds += time.Duration(cpu.Nano()).Seconds()
	c.ReadBytes += read
	c.WriteBytes += written
	return err
}

func (c *counters) addDevice(device uint64) error {
	text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(device), unix.Minor(device)))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	var columns [flushesColumn + 1]float64
	for n, field := range strings.Fields(string(text)) {
		if n < len(columns) {
			if columns[n], err = strconv.ParseFloat(field, 64); err != nil {
				return err
			}
		}
	}
	c.DeviceWrites += columns[writesColumn]
	c.DeviceBytes += columns[sectorsColumn] * sectorBytes
	c.DeviceFlushes += columns[flushesColumn]
	return nil
}

// syncFileSystem writes dirty pages back, so that the device counts them in the phase that dirtied them.
func syncFileSystem(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}

func (c *cluster) resetPeakRss() error {
	for _, m := range c.members {
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", m.pid), []byte("5"), 0); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) peakRss() (bytes float64, err error) {
	for _, m := range c.members {
		kib, err := procField(m.pid, "status", "VmHWM:")
		if err != nil {
			return 0, err
		}
		bytes += kib * 1024
	}
	return bytes, nil
}

// procField reads the number that follows a label in /proc/PID/FILE.
func procField(pid int, file, label string) (value float64, err error) {
	path := fmt.Sprintf("/proc/%d/%s", pid, file)
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(text), "\n"+label)
	if _, err := fmt.Sscan(rest, &value); err != nil {
		return 0, fmt.Errorf("cannot read %s in %s: %w", label, path, err)
	}
	return value, nil
}
