package backup

import (
	"bytes"
	"io"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/wire/formats"
	"github.com/rlstore/rlstore/raftnode/group"
)

// catalogChunkBytes is how many bytes of the catalog's snapshot are in one entry.
const catalogChunkBytes = 256 << 10

// check reads a whole backup, and prepares it for [contents.split]. clusterID is that of the cluster that restores it.
func check(file io.Reader, clusterID string) (contents, error) {
	var revision uint64
	saved, err := read(file, func(shard *fsm.Machine) error {
		revision = max(revision, shard.NewestCatalogRevision())
		return nil
	})
	if err != nil {
		return saved, err
	}
	if v := saved.catalog.View(); v.ClusterID != clusterID {
		revision = max(revision, v.Revision) + catalogfsm.LostRevisions
	}
	saved.catalog.SkipRevisions(revision)
	return saved, nil
}

// split turns the backup in file into the state that its cluster would have now if nobody had called it since, and passes
// that to send in chunks. The catalog's come last. routes maps each slot to its new shard, and now returns the time of day.
//
// Time passes here and not in the state machines, so that it does so in clusters of every format.
func (c *contents) split(file io.Reader, routes *[api.Slots]uint32, now func() int64,
	send func(group uint32, chunk []byte) error) error {
	from, began := timestampTime(c.catalog, c.savedAt), now()
	changes := c.catalog.PassTime(from, began)
	_, err := read(file, func(shard *fsm.Machine) error {
		if err := shard.PassTime(changes, began); err != nil {
			return err
		}
		return shard.Split(routes, send)
	})
	if err != nil {
		return err
	}
	c.catalog.PassTime(max(from, began), now()) // the shards may have taken minutes
	var policies bytes.Buffer
	if _, err := c.catalog.Capture().WriteTo(&policies); err != nil {
		return err
	}
	for chunk := range slices.Chunk(policies.Bytes(), catalogChunkBytes) {
		if err := send(group.CatalogID, chunk); err != nil {
			return err
		}
	}
	return nil
}

// timestampTime returns the time of day of the timestamp of a backup's catalog. savedAt is when the backup was saved.
//
// Usually, they are the same. But before format 4, a backup without tokens had the timestamp of the last entry, which
// is up to [catalogfsm.TickEvery] older. The last edit tells by how much, because it has both kinds of time.
func timestampTime(m *catalogfsm.Machine, savedAt int64) int64 {
	v, lag, newest := m.View(), time.Duration(0), uint64(0)
	if formats.TimelyRestores.In(v.Format) || len(v.Tokens(0)) > 0 {
		return savedAt
	}
	timestamp, _ := m.Last()
	for _, p := range v.Policies() {
		for _, r := range p.Revisions() {
			if at, err := time.Parse(time.RFC3339, r.At); err == nil && r.Revision > newest {
				at = at.Add(time.Second) // it was rounded down
				lag, newest = time.Duration(savedAt-at.UnixNano())-time.Duration(timestamp-r.TimeNS), r.Revision
			}
		}
	}
	return savedAt - int64(min(max(lag, 0), catalogfsm.TickEvery))
}
