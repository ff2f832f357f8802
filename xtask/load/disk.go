// `load disk` mounts a slow disk: ext4 on a loop device on a throttled FUSE file. The delays apply below the page cache, so
// they affect every server alike, whichever system calls it uses.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// serveDisk prints a line when the disk is mounted, and removes the disk when stdin is closed. That happens however the
// parent exits, so signals are ignored.
func serveDisk(arguments []string) (err error) {
	signal.Ignore(unix.SIGINT, unix.SIGTERM, unix.SIGHUP, unix.SIGPIPE)
	var d device
	flags := flag.NewFlagSet("disk", flag.ExitOnError)
	dir := flags.String("mount", "", "the directory to create and mount")
	flags.DurationVar(&d.syncLatency, "sync-latency", 0, "the duration of a flush")
	flags.Float64Var(&d.bytesPerSecond, "bytes-per-second", 0, "the throughput limit")
	if err := flags.Parse(arguments); err != nil {
		return err
	}
	// The contents stay in memory, because a busy host disk would stall all emulated disks at once.
	memory, err := unix.MemfdCreate("slow-disk", unix.MFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("cannot create the disk's backing file: %w", err)
	}
	d.backing = os.NewFile(uintptr(memory), "slow-disk")
	if err := d.backing.Truncate(deviceBytes); err != nil {
		return err
	}
	fuseDir := *dir + ".fuse"
	server, err := mountDevice(&d, fuseDir)
	if err != nil {
		return fmt.Errorf("cannot mount FUSE on %s: %w", fuseDir, err)
	}
	err = serveFileSystem(filepath.Join(fuseDir, "device"), *dir)
	if err := errors.Join(unix.Unmount(fuseDir, unix.MNT_DETACH), os.Remove(fuseDir)); err != nil {
		return err
	}
	// The loop device releases the file when the last process has left the file system.
	server.Wait()
	return err
}

func mountDevice(d *device, dir string) (*fuse.Server, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	root := &fs.Inode{}
	return fs.Mount(dir, root, &fs.Options{
		MountOptions: fuse.MountOptions{Name: "slow-disk", DirectMountStrict: true, MaxWrite: 1 << 20, DisableXAttrs: true},
		OnAdd: func(ctx context.Context) {
			root.AddChild("device", root.NewPersistentInode(ctx, d, fs.StableAttr{}), false)
		},
	})
}

func serveFileSystem(image, dir string) error {
	// A journal would add a second flush to some syncs, depending on how the server allocates its files.
	if err := run("mkfs.ext4", "-q", "-O", "^has_journal", "-T", "largefile", "-E", "nodiscard,lazy_itable_init=1", image); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if err := run("mount", "-t", "ext4", "-o", "loop,noinit_itable", image, dir); err != nil {
		return err
	}
	// The servers expect an empty, private data directory.
	err := errors.Join(os.Remove(filepath.Join(dir, "lost+found")), os.Chmod(dir, 0o700))
	if err == nil {
		fmt.Println("mounted")
		_, err = io.Copy(io.Discard, os.Stdin)
	}
	return errors.Join(err, run("umount", "--lazy", dir), os.Remove(dir))
}

// run runs a command. On failure, the error includes its output.
func run(command ...string) error {
	if output, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", command[0], err, output)
	}
	return nil
}
