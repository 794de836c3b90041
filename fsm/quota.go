package fsm

import "github.com/rlstore/rlstore/api"

// A shard keeps records for its callers: sessions with their answers, holds, and request ids. Without
// its record, a retry could be charged twice. So none is removed before it expires. Instead, the shard
// rejects new ones if their caller's records need as much memory as is still free.
//
// Replicas must agree, so the memory is estimated from what a record contains.
const (
	sessionBytes   = 256 // without its answers
	answerBytes    = 48  // without the reply
	holdBytes      = 448 // without the key
	endingBytes    = 128
	requestIDBytes = 128 // without the id

	// forgetAlways is how many expired records an entry removes besides those that it may add.
	forgetAlways = 1024
)

// MaxRecordBytes limits the memory for the records of a shard. Only simulations change it.
var MaxRecordBytes = 256 << 20

var overQuota = opError{api.TooManyRequests, "your sessions, reservations, permits and request ids have used up your share of this shard's memory; wait until some have expired"}
