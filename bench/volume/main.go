// Command volume mounts a file system on a disk that behaves like a cloud volume, until it is stopped.
//
//	volume [-fs xfs] [-latency 1ms] [-iops 3000] [-mib 125] DIR
//
// It prints the name of its loop device once DIR is ready; /sys/block/NAME/stat then counts the writes. The defaults are
// the baseline of AWS's gp3, with an assumed latency. It is a model: one queue, a tenth of a second of credit, and no
// write cache. The data is in memory. It needs root.
//
// For each line on standard input, it copies the device to the file with that name and then echoes the line. The copy
// contains what would survive a power cut. This command is a separate module so that rlstore doesn't depend on FUSE.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

const (
	size       = 10 << 30
	maxRequest = 256 << 10
	queueDepth = 32
	credit     = 100 * time.Millisecond
)

var (
	fsType  = flag.String("fs", "ext4", "ext4 or xfs, with the defaults of mkfs")
	latency = flag.Duration("latency", time.Millisecond, "of each request")
	iops    = flag.Int("iops", 3000, "requests a second")
	mib     = flag.Int("mib", 125, "MiB a second")
)

// disk is the file behind the loop device.
type disk struct {
	fs.Inode
	data []byte

	copying sync.RWMutex                   // writes share it
	isUsed  [size / maxRequest]atomic.Bool // for each part of data

	mu                  sync.Mutex
	requestsAt, bytesAt time.Time // when all earlier requests are paid for
}

// wait takes as long as a request of n bytes.
func (d *disk) wait(n int) {
	now := time.Now()
	pay := func(at *time.Time, cost time.Duration) time.Duration {
		due := max(at.Sub(now), -credit) + cost
		*at = now.Add(due)
		return due
	}
	d.mu.Lock()
	queued := max(0,
		pay(&d.requestsAt, time.Second/time.Duration(*iops)),
		pay(&d.bytesAt, time.Duration(n)*time.Second/time.Duration(*mib<<20)))
	d.mu.Unlock()
	left := syscall.NsecToTimespec(int64(queued + *latency))
	for syscall.Nanosleep(&left, &left) == syscall.EINTR { // time.Sleep rounds up to milliseconds
	}
}

func (d *disk) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, size
	return 0
}

func (d *disk) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES, 0
}

func (d *disk) Read(_ context.Context, _ fs.FileHandle, b []byte, at int64) (fuse.ReadResult, syscall.Errno) {
	d.wait(len(b))
	return fuse.ReadResultData(b[:copy(b, d.data[at:])]), 0
}

func (d *disk) Write(_ context.Context, _ fs.FileHandle, b []byte, at int64) (uint32, syscall.Errno) {
	d.wait(len(b))
	d.copying.RLock()
	defer d.copying.RUnlock()
	d.isUsed[at/maxRequest].Store(true)
	d.isUsed[(at+int64(len(b))-1)/maxRequest].Store(true)
	return uint32(copy(d.data[at:], b)), 0
}

// copyTo writes a sparse file. It lacks the writes that are on their way.
func (d *disk) copyTo(path string) {
	d.copying.Lock()
	defer d.copying.Unlock()
	f := must(os.Create(path))
	for i := range d.isUsed {
		if at := int64(i) * maxRequest; d.isUsed[i].Load() {
			must(f.WriteAt(d.data[at:at+maxRequest], at))
		}
	}
	must(0, f.Truncate(size))
	must(0, f.Close())
}

func (d *disk) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return syscall.ENOSYS }

func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

func run(name string, args ...string) string {
	cmd := exec.Command(name, args...)
	cmd.Stderr = os.Stderr
	return strings.TrimSpace(string(must(cmd.Output())))
}

// tune changes a setting of our loop device, and returns a function that changes it back.
func tune(device, setting string, value any) (undo func()) {
	path := filepath.Join("/sys/block", filepath.Base(device), "queue", setting)
	old := must(os.ReadFile(path))
	must(0, os.WriteFile(path, fmt.Append(nil, value), 0))
	return func() { _ = os.WriteFile(path, old, 0) }
}

func main() {
	flag.Parse()
	dir := flag.Arg(0)
	stopped, _ := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)

	const anonymous = syscall.MAP_ANON | syscall.MAP_PRIVATE | syscall.MAP_NORESERVE
	d := &disk{data: must(syscall.Mmap(-1, 0, size, syscall.PROT_READ|syscall.PROT_WRITE, anonymous))}
	root, back := &fs.Inode{}, must(os.MkdirTemp("", "volume"))
	defer os.Remove(back)
	server := must(fs.Mount(back, root, &fs.Options{
		AttrTimeout: new(time.Hour),
		OnAdd: func(ctx context.Context) {
			root.AddChild("disk", root.NewPersistentInode(ctx, d, fs.StableAttr{}), true)
		},
		MountOptions: fuse.MountOptions{
			DirectMountStrict: true, DisableXAttrs: true, MaxWrite: maxRequest, MaxBackground: 4 * queueDepth,
			ExtraCapabilities: fuse.CAP_ASYNC_DIO,
		},
	}))
	defer server.Unmount()

	device := run("losetup", "--find", "--show", "--direct-io=on", back+"/disk")
	defer run("losetup", "--detach", device)
	defer tune(device, "write_cache", "write through")()
	defer tune(device, "max_sectors_kb", maxRequest>>10)()
	defer tune(device, "nr_requests", queueDepth)()
	if *fsType == "ext4" {
		run("mkfs.ext4", "-q", "-E", "nodiscard,assume_storage_prezeroed=1", device)
	} else {
		run("mkfs.xfs", "-q", "-K", device)
	}
	must(0, os.MkdirAll(dir, 0o700))
	run("mount", device, dir)
	defer run("umount", dir)
	fmt.Println(filepath.Base(device))
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			d.copyTo(lines.Text())
			fmt.Println(lines.Text())
		}
	}()
	<-stopped.Done()
}
