package peers

import (
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// During an upgrade, nodes of two versions exchange these messages.
func TestThisVersionAndTheLastReleaseUnderstandEachOther(t *testing.T) {
	const replica = `{"id": 1, "term": 2, "leader": "n2#5123421f", "commit": 9, "applied": 8, "replaying": true, "command": 7,
		"serving": true, "stamp": 6, "stamp_age": 5, "lost": true, "repairing": true, "unsure": true,
		"incomplete": true, "prepares_fork": true, "slow_disk": true, "unconfirmed_ns": 4,
		"voters": ["n2#5123421f"], "nonvoters": ["n1#c3122380"]}`
	testutil.SharesJSON[ReplicaStatus](t, replica)
	testutil.SharesJSON[Status](t, `{"id": "n1#c3122380", "raft": "n1:9101", "http": "http://n1:8101",
		"disk_free_bytes": 1000, "disk_size_bytes": 2000, "certificate_expires_at": "2027-01-01T00:00:00Z",
		"fsync_interval_ms": 100, "disk_needed_bytes": 9, "short_of_bucket_memory": true,
		"overloads": [{"shard": 1}], "cross_slot_batches": true,
		"cluster_id": "9c1d", "zone": "a", "version": "0.2.0", "clock": 1798270583000000001, "draining": true,
		"warnings": ["w"], "problem": "p", "expect": 3, "shards": 4, "memory": 4096, "groups": [`+replica+`],
		"damaged_files": true, "cramped": true, "lacks_catalog": true, "root_token": "ab12", "webhook_fingerprint": "ef56",
		"webhook": {"url": "http://h/w", "pending": 3, "oldest_ms": 2, "dropped": 1, "last_error": "e"},
		"backups": {"destination": "/b"}, "restore_progress": "step 1",
		"failed_repair": {"node": "n2", "action": "replace"}, "silences_ns": {"n2#5123421f": 5},
		"speed": {"write_ns": 5, "late": {"n2#5123421f": 9}, "slow": "disk"}, "format": 4, "newest_format": 1,
		"new_nodes": [{"id": "n3#045b0226", "raft": "n3:9101", "http": "http://n3:8101"}],
		"doubt": "d", "events": 2, "process": "cd34", "serial": 7, "you_are_removed": true, "other_at": "n4:9101"}`)
}
