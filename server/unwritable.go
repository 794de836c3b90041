package server

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"strconv"
	"syscall"

	"github.com/rlstore/rlstore/internal/util/safetext"
)

// withWriteAdvice adds the way out to err, if it means that the node may not write to path, which setting names.
func withWriteAdvice(err error, setting, path string) error {
	var advice string
	switch {
	case errors.Is(err, syscall.EROFS):
		advice = "mount a writable volume there"
	case errors.Is(err, fs.ErrPermission):
		advice = fmt.Sprintf("create %s if it is missing, and run 'chown -R %s %s' as root",
			path, safetext.ShellWord(userName()), safetext.ShellWord(path))
	default:
		return err
	}
	if os.Getenv("INVOCATION_ID") != "" { // systemd sets it, and its sandbox causes both errors
		advice += ". The packaged service can write only to /var/lib/rlstore, /var/log/rlstore and " +
			"/var/backups/rlstore, unless you add to its ReadWritePaths with 'systemctl edit rlstore'"
	}
	return fmt.Errorf("%w; change --%s, or %s", err, setting, advice)
}

// userName returns the name of this process's user, or its number if it has none, as in many containers.
func userName() string {
	id := strconv.Itoa(os.Getuid())
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return id
}
