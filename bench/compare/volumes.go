package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// volume is a file system on a model of a cloud volume; see bench/volume.
type volume struct {
	dir string
	cmd *exec.Cmd
	in  io.Writer
	out *bufio.Scanner
}

func (r *run) mountVolume(ctx context.Context, fileSystem string) (*volume, error) {
	program := filepath.Join(r.lab.dir, "volume")
	if _, err := output(ctx, "go", "build", "-C", "bench/volume", "-o", program); err != nil {
		return nil, err
	}
	dir, err := r.newDir("mount")
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, "-fs", fileSystem, dir)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setpgid: true} // it must outlast the servers
	in, errIn := cmd.StdinPipe()
	out, errOut := cmd.StdoutPipe()
	if err := errors.Join(errIn, errOut, cmd.Start()); err != nil {
		return nil, err
	}
	v := &volume{dir: dir, cmd: cmd, in: in, out: bufio.NewScanner(out)}
	if !v.out.Scan() {
		return nil, fmt.Errorf("a volume needs root, FUSE and mkfs.%s: %w", fileSystem, cmd.Wait())
	}
	return v, nil
}

func (v *volume) unmount() {
	_ = v.cmd.Process.Signal(syscall.SIGTERM)
	_ = v.cmd.Wait()
}

// copyTo writes the device to a file, as a power cut would leave it now.
func (v *volume) copyTo(file string) error {
	if _, err := fmt.Fprintln(v.in, file); err != nil || !v.out.Scan() {
		return errors.Join(errors.New("the volume has made no copy"), err)
	}
	return nil
}
