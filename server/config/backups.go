package config

import (
	"errors"
	"path/filepath"
	"strings"
	"time"

	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/raftnode/archive"
)

// backupUnits has the units to suggest for a bare number. The usual one, seconds, would delete nearly all backups.
var backupUnits = map[string]string{"backup-interval": "m", "backup-keep": "d"}

// CanBeOff reports whether a setting is a duration that also accepts "off".
func (s Setting) CanBeOff() bool { return backupUnits[s.Name] != "" }

func (s Setting) parseDuration(text string) (time.Duration, error) {
	if s.CanBeOff() && strings.EqualFold(text, "off") {
		return archive.Off, nil
	}
	d, err := human.Duration(text)
	_, notNumber := human.PaddedInt(text)
	if unclear, ok := errors.AsType[*human.Unclear](err); ok && s.CanBeOff() && notNumber == nil {
		unclear.Options = []string{text + backupUnits[s.Name], text + "h"}
	}
	return d, err
}

func (s Setting) durationExample() string {
	if s.CanBeOff() {
		return "off or a duration, such as 12h or 7d"
	}
	return "a duration, such as 100ms"
}

func formatDuration(d time.Duration) string {
	if d == archive.Off {
		return "off"
	}
	return d.String()
}

// unusedSchedule describes a backup schedule without a destination, or returns "".
func (c Config) unusedSchedule() string {
	hasSchedule := c.IsSet("backup-interval") || c.IsSet("backup-keep")
	if !hasSchedule || c.IsSet("backup-to") || c.BackupInterval == archive.Off {
		return ""
	}
	return "--backup-interval or --backup-keep is set, but no backups would be saved; set --backup-to, or remove them"
}

func (c Config) backupWarnings() []string {
	if c.BackupTo == "" || strings.HasPrefix(c.BackupTo, "s3://") || !isInside(c.BackupTo, c.DataDir) {
		return nil
	}
	return []string{"--backup-to is inside the data directory, so the backups will be lost with the data; " +
		"use another disk or S3"}
}

func isInside(path, dir string) bool {
	path, _ = filepath.Abs(path) // if this fails, so does Rel
	dir, _ = filepath.Abs(dir)
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}
