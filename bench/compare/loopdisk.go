package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// diskScript mounts a new file system at the directory $1, and calls fsfreeze with each line of its input. It prints a
// line after each step. When the input ends, it thaws and unmounts the file system, which also detaches the loop device.
// That happens even if this process is killed.
//
// Given a directory that is not a mount point, fsfreeze would freeze the file system around it. So the script freezes
// its working directory, which stays in the new file system whatever happens to the path.
const diskScript = `
set -e
trap '' HUP INT TERM PIPE
mkdir -p "$1"
truncate -s 2G "$1.img"
mkfs.ext4 -q "$1.img"
mount -o loop "$1.img" "$1"
trap 'umount --lazy "$1"' EXIT
cd "$1"
mountpoint -q .
trap 'fsfreeze --unfreeze . 2>/dev/null || true; umount --lazy "$1"' EXIT
rmdir lost+found
chmod 700 .
echo
while read -r option; do
	fsfreeze "$option" .
	echo
done
`

// loopDisk is a file system in a file, whose writes we can make hang.
type loopDisk struct {
	script *exec.Cmd
	in     io.WriteCloser
	out    *bufio.Reader
	errs   strings.Builder
}

// checkLoopDisks returns the reason why this machine can't have a loopDisk, or nil. dir is an unused absolute path.
func checkLoopDisks(dir string) error {
	if os.Geteuid() != 0 {
		return errors.New("only root can mount and freeze a file system")
	}
	d, err := mountLoopDisk(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.freeze(), d.close())
}

// mountLoopDisk mounts an empty file system at dir, which must be an absolute path.
func mountLoopDisk(dir string) (*loopDisk, error) {
	d := &loopDisk{script: exec.Command("sh", "-c", diskScript, "sh", dir)}
	d.script.Env = append(os.Environ(), "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin")
	d.script.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // so that it outlives our process group
	d.script.Stderr = &d.errs
	in, errIn := d.script.StdinPipe()
	out, errOut := d.script.StdoutPipe()
	if err := errors.Join(errIn, errOut); err != nil {
		return nil, err
	}
	d.in, d.out = in, bufio.NewReader(out)
	if err := d.script.Start(); err != nil {
		return nil, err
	}
	return d, d.awaitStep()
}

func (d *loopDisk) freeze() error { return d.send("--freeze") }
func (d *loopDisk) thaw() error   { return d.send("--unfreeze") }

func (d *loopDisk) send(option string) error {
	_, _ = fmt.Fprintln(d.in, option) // if the script has ended, awaitStep says why
	return d.awaitStep()
}

func (d *loopDisk) awaitStep() error {
	if _, err := d.out.ReadString('\n'); err != nil {
		return errors.Join(errors.New("a file system on a loop device has failed"), d.close())
	}
	return nil
}

// close thaws and removes the file system. The kernel frees the loop device when the last file is closed.
func (d *loopDisk) close() error {
	if d.script.ProcessState != nil {
		return nil
	}
	d.in.Close()
	if err := d.script.Wait(); err != nil {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(d.errs.String()))
	}
	return nil
}
