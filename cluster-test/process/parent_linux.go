package process

import "syscall"

// dieWithParent makes the kernel kill a process when the thread that started it ends; see spawner.
func dieWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }
