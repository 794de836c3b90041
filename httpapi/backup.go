package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/observe/audit"
)

// Backups saves and restores the data of the cluster. In the user-facing API, a backup is called a snapshot.
type Backups interface {
	// Save writes the policies and buckets of the whole cluster to w. It returns a problem
	// or an error from w.
	Save(ctx context.Context, w io.Writer, withTokens bool) error
	// Restore replaces all policies and buckets with the backup in r, or changes nothing.
	// finish holds the author, and whether existing data may be replaced. Errors are problems.
	Restore(
		ctx context.Context, r io.Reader, by *catalogfsm.Credential, finish catalogfsm.FinishRestore,
	) (api.Snapshot, error)
}

// Archive is where a node saves backups by itself. Errors are problems.
type Archive interface {
	List(ctx context.Context) (api.BackupList, error)
	// Read passes the content of a backup to use, and returns its error.
	Read(ctx context.Context, name string, use func(io.Reader) error) error
	// SaveNow saves a backup and returns its name, or "" if this node saves none. Its error is a plain one.
	SaveNow(ctx context.Context) (name string, err error)
}

// stallTimeout is how long a read or a write may take. The backup as a whole may take as long as it needs.
const stallTimeout = time.Minute

func (h *Handler) saveBackup(w http.ResponseWriter, r *request) error {
	withTokens := r.query.flag("tokens", true)
	if err := cmp.Or(r.query.err, r.Confirm(r.route.Role)); err != nil {
		return err
	}
	setMedia(w, api.MediaSnapshot)
	if r.Method == http.MethodHead {
		return nil
	}
	if withTokens {
		r.change = &audit.Change{Snapshot: "saved with tokens"}
	}
	liftDeadlines(w)
	return h.Backups.Save(r.Context(), stallWriter{w, http.NewResponseController(w)}, withTokens)
}

// stallWriter gives each write its own deadline.
type stallWriter struct {
	w  io.Writer
	rc *http.ResponseController
}

func (s stallWriter) Write(p []byte) (int, error) {
	s.rc.SetWriteDeadline(time.Now().Add(stallTimeout))
	return s.w.Write(p)
}

func (h *Handler) restoreBackup(w http.ResponseWriter, r *request) error {
	if _, _, err := mediaType(r, api.MediaSnapshot); err != nil {
		return err
	}
	return h.restore(w, r, "", func(use func(io.Reader) error) error {
		return use(stallReader{r.Body, http.NewResponseController(w)})
	})
}

func (h *Handler) checkArchive() error {
	if h.Archive == nil {
		return api.NewProblem(api.Conflict, "node %s has no destination for backups; start the nodes with --backup-to", h.Cluster().NodeID)
	}
	return nil
}

func (h *Handler) listArchive(w http.ResponseWriter, r *request) error {
	if err := cmp.Or(r.Confirm(r.route.Role), h.checkArchive()); err != nil {
		return err
	}
	liftDeadlines(w)
	list, err := h.Archive.List(r.Context())
	if err != nil {
		return err
	}
	return respondOK(w, list)
}

func (h *Handler) restoreFromArchive(w http.ResponseWriter, r *request) error {
	if err := cmp.Or(readOptionalJSON(r, &emptyBody{}), h.checkArchive()); err != nil {
		return err
	}
	name := mux.Vars(r.Request)["id"]
	return h.restore(w, r, fmt.Sprintf("%.100s", name), func(use func(io.Reader) error) error { return h.Archive.Read(r.Context(), name, use) })
}

// liftDeadlines lets a request take as long as it needs.
func liftDeadlines(w http.ResponseWriter) {
	rc := http.NewResponseController(w)
	rc.SetReadDeadline(time.Time{})
	rc.SetWriteDeadline(time.Time{})
}

// restore restores what read passes on. name is empty for an upload.
func (h *Handler) restore(w http.ResponseWriter, r *request, name string, read func(use func(io.Reader) error) error) error {
	force := r.query.flag("force", false)
	note, err := h.readNote(r)
	if err := cmp.Or(r.query.err, err); err != nil {
		return err
	}
	if err := r.beginChange(audit.Change{Snapshot: "restored", Backup: name, Reason: note.Reason}); err != nil {
		return err
	}
	liftDeadlines(w)
	var restored api.Snapshot
	err = read(func(content io.Reader) (err error) {
		var previous, failure string
		if force && h.Archive != nil { // content is open by now, so it survives if this backup gets an old one deleted
			if previous, err = h.Archive.SaveNow(r.Context()); err != nil {
				failure = err.Error()
			}
		}
		if failure != "" && r.Header.Get("Prefer") == api.PreferBackup {
			return api.NewProblem(api.Conflict, "%s, so nothing was changed: %s", api.NoBackupFirst, failure)
		} else if failure != "" {
			r.logger().Warn("restoring without a backup of the current data", "error", failure)
		}
		restored, err = h.Backups.Restore(r.Context(), content, &r.Credential, catalogfsm.FinishRestore{Replace: force, Note: note})
		restored.PreviousBackup, restored.BackupError = previous, failure
		return err
	})
	if err == nil || api.AsProblem(err).Outcome == api.Unknown {
		r.change.RevokedTokens = restored.RevokedTokens
	}
	if err != nil {
		return err
	}
	if len(restored.Tokens) > 0 {
		r.change.Snapshot = "restored with tokens"
	}
	return respondOK(w, restored)
}

// stallReader gives each read its own deadline.
type stallReader struct {
	r  io.Reader
	rc *http.ResponseController
}

func (s stallReader) Read(p []byte) (int, error) {
	s.rc.SetReadDeadline(time.Now().Add(stallTimeout))
	n, err := s.r.Read(p)
	if err != nil {
		s.rc.SetReadDeadline(time.Time{}) // net/http keeps reading, to notice if the caller disconnects
	}
	return n, err
}
