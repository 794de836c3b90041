package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

var diskFaults = []fault{
	{"disk-full", "a node's disk is full for a while; the node may be restarted meanwhile",
		time.Second, 4 * time.Second, onNode(strikeFull)},
	{"disk-fails", "a node's writes fail, and nothing is written", 200 * time.Millisecond, 2 * time.Second, writesFail(diskFails)},
	{"disk-lies", "a node's writes return errors, but the data is written",
		200 * time.Millisecond, 2 * time.Second, writesFail(diskLies)},
	{"disk-slow", "a node's writes take 60 ms longer", time.Second, 6 * time.Second, writesLag(diskSlow)},
	{"disk-hangs", "a node's writes hang for seconds, and then succeed", time.Second, 4 * time.Second, writesLag(diskStuck)},
	{"disk-stuck", "a node's writes hang for so long that it has to stop",
		12 * time.Second, 14 * time.Second, writesFail(diskStuck)},
	{"bit-flip", "a bit flips in a file of a stopped node, which then starts and repairs itself", 0, time.Second, strikeBitFlip},
	{"lost-disk", "a node loses its data, must not start under its old id, and is replaced", 0, time.Second, strikeLostDisk},
}

// afterFailure is how long we wait for a node to end after a failed write. Closing can take 10 s.
const afterFailure = 15 * time.Second

// writesFail causes a disk fault after which a node has to end.
func writesFail(how diskFault) func(context.Context, *activeFault) error {
	return onNode(func(ctx context.Context, af *activeFault, n *node) error { return af.failWrites(ctx, n, how) })
}

func (af *activeFault) failWrites(ctx context.Context, n *node, how diskFault) error {
	n.expectEnd()
	if err := af.disturbDisk(ctx, n, how); err != nil {
		return err
	}
	return af.afterWrites(ctx, n)
}

// afterWrites restarts a node after its writes failed. If it wrote nothing meanwhile, it keeps running.
func (af *activeFault) afterWrites(ctx context.Context, n *node) error {
	if p := n.process(); !p.EndsWithin(afterFailure) {
		n.mu.Lock()
		n.expected = false
		n.mu.Unlock()
		return nil
	}
	return af.restart(ctx, n)
}

// writesLag causes a disk fault that a node has to survive.
func writesLag(how diskFault) func(context.Context, *activeFault) error {
	return onNode(func(ctx context.Context, af *activeFault, n *node) error { return af.disturbDisk(ctx, n, how) })
}

// disturbDisk changes what n's writes do until the fault ends.
func (af *activeFault) disturbDisk(ctx context.Context, n *node, how diskFault) error {
	if err := n.setDisk(how); err != nil {
		return err
	}
	wait(ctx, af.Lasts)
	return n.setDisk(diskHealthy)
}

func strikeFull(ctx context.Context, af *activeFault, n *node) error {
	if !n.small { // don't fill the machine's disk
		return af.failWrites(ctx, n, diskFull)
	}
	n.expectEnd()
	filler := filepath.Join(n.data(), "filler")
	if err := fill(filler); err != nil {
		return err
	}
	wait(ctx, af.Lasts/2)
	if af.rng.IntN(2) == 0 && !n.running() {
		if err := n.start(); err != nil {
			return err
		}
		n.expectEnd()
	}
	wait(ctx, af.Lasts/2)
	if err := os.Remove(filler); err != nil {
		return err
	}
	return af.afterWrites(ctx, n)
}

// fill writes a file until the disk is full.
func fill(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	for _, size := range []int{1 << 20, 4 << 10, 1} {
		for b := make([]byte, size); err == nil; {
			_, err = f.Write(b)
		}
		if !errors.Is(err, syscall.ENOSPC) {
			break
		}
		err = nil
	}
	return errors.Join(err, f.Close())
}

func strikeBitFlip(ctx context.Context, af *activeFault) error {
	repaired, err := af.lockDamage()
	if err != nil {
		return err
	}
	n, err := af.hold(ctx)
	if err != nil {
		repaired()
		return err
	}
	defer n.release()
	n.kill()
	file, err := af.flip(n)
	if err != nil {
		repaired()
		return err
	}
	af.note("%s", file)
	n.mu.Lock()
	n.damaged = file
	n.mu.Unlock()
	from := n.log().Size()
	if err := n.start(); err != nil {
		return err
	}
	n.waitReady(ctx, 8*time.Second)
	if !n.running() { // repairing failed, which is allowed only if the disk is full
		output := n.log().Since(from)
		if err := checkDamageReport(output, file); err != nil {
			af.violation("bit-flip: %v", err)
		} else if !strings.Contains(output, syscall.ENOSPC.Error()) {
			af.violation("bit-flip: %s ended instead of repairing itself:\n%s", n.id, output)
		}
		if err := af.replace(ctx, n); err != nil {
			return err
		}
		repaired()
		return nil
	}
	// Other faults can delay the repair.
	if err := af.awaitVoter(ctx, n); err != nil {
		return err
	}
	if n.running() {
		n.mu.Lock()
		n.damaged = ""
		n.mu.Unlock()
		if err := os.RemoveAll(filepath.Join(n.data(), "damaged")); err != nil { // as an operator does
			return err
		}
		repaired()
	}
	return nil
}

// checkDamageReport returns an error unless the output of a node names the damage, without a panic.
func checkDamageReport(output, file string) error {
	what := filepath.Base(file)
	switch {
	case strings.Contains(output, "goroutine "):
		return fmt.Errorf("the node panics because %s is damaged:\n%s", file, output)
	case !strings.Contains(output, what) && !strings.Contains(output, "group "):
		return fmt.Errorf("the node doesn't say that %s is damaged:\n%s", file, output)
	}
	return nil
}

// flip changes one bit in a file of n, and says which.
func (af *activeFault) flip(n *node) (string, error) {
	want := []string{"*.wal", "*.wal", "votes.db", "segments.json", "state.bin", "meta.json"}[af.rng.IntN(6)]
	var files []string
	for _, want := range []string{want, "*.wal"} { // there may be no file of the first kind yet
		if len(files) > 0 {
			break
		}
		err := filepath.WalkDir(filepath.Join(n.data(), "groups"), func(path string, d fs.DirEntry, err error) error {
			if ok, _ := filepath.Match(want, filepath.Base(path)); ok && err == nil {
				files = append(files, path)
			}
			return err
		})
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
	}
	if len(files) == 0 {
		return "", fmt.Errorf("%w: %s has no log yet", errNotNow, n.id)
	}
	path := files[af.rng.IntN(len(files))]
	content, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	// Most of a log file is unused and has zeros.
	var used []int
	for i, c := range content {
		if c != 0 {
			used = append(used, i)
		}
	}
	if len(used) == 0 {
		return "", fmt.Errorf("%w: %s is empty", errNotNow, path)
	}
	at, bit := used[af.rng.IntN(len(used))], af.rng.IntN(8)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return "", err
	}
	_, err = f.WriteAt([]byte{content[at] ^ 1<<bit}, int64(at))
	rel, _ := filepath.Rel(n.dir, path)
	return fmt.Sprintf("%s: bit %d of byte %d: %s", n.id, bit, at, rel), errors.Join(err, f.Close())
}

func strikeLostDisk(ctx context.Context, af *activeFault) error {
	repaired, err := af.lockDamage()
	if err != nil {
		return err
	}
	defer repaired()
	n, err := af.hold(ctx)
	if err != nil {
		return err
	}
	defer n.release()
	af.note("%s", n.id)
	n.kill()
	if err := n.wipe(); err != nil {
		return err
	}
	from := n.log().Size()
	if err := n.start(); err != nil {
		return err
	}
	n.expectEnd()
	p := n.process()
	if wait(ctx, 100*time.Millisecond) && p.EndsWithin(8*time.Second) {
		if out := n.log().Since(from); !strings.Contains(out, "lost its votes") {
			af.violation("lost-disk: %s doesn't say why it must not start:\n%s", n.id, out)
		}
	} // otherwise, it has not reached another node, so it has not voted
	return af.replace(ctx, n)
}
